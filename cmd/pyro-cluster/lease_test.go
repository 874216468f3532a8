package main

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

// startAlone starts a cluster of one node, which ends with the test, and returns its address.
func startAlone(t *testing.T) string {
	t.Helper()
	c := start(t, oneNode(t.TempDir())...)
	uri := uriOf(t, c.line("URI = "))
	c.line("ready")
	return join(uri.Host, uri.Port)
}

// What is registered with a lease is there for as long as the command runs.
func TestRegisterWithLease(t *testing.T) {
	t.Parallel()
	ns := startAlone(t)
	register := start(t, "ns", "register", "bank", "PYRO:bank@localhost:7000", "--lease", "10s", "--ns", ns)
	register.line("registered bank")
	join := start(t, "ns", "join", "tills", "PYRO:till@localhost:7000", "--member", "t1", "--lease", "10s", "--ns", ns)
	join.line("t1")
	if got := must(t, "ns", "list", "--ns", ns); !strings.Contains(got, "bank") || !strings.Contains(got, "tills") {
		t.Errorf("while the commands run: got names\n%s", got)
	}
	for _, c := range []*command{register, join} {
		if r := c.stop(); r.code != env.ExitOK || r.stderr != "" {
			t.Errorf("%v: got %+v, want exit 0", c.args, r)
		}
	}
	if got := must(t, "ns", "list", "--ns", ns); strings.Contains(got, "bank") || strings.Contains(got, "tills") {
		t.Errorf("after the commands: got names\n%s", got)
	}
}

func TestLeaseTimeLeft(t *testing.T) {
	t.Parallel()
	ns := startAlone(t)
	must(t, "call", "PYRONAME:Pyro.NameServer", "grant", "3600", "mine", "--ns", ns)
	text := must(t, "ns", "lease", "mine", "--ns", ns)
	if left, err := time.ParseDuration(text); err != nil || left <= 0 || left > time.Hour {
		t.Errorf("got %q, want a time of up to an hour", text)
	}
	var r leaseRow
	text = must(t, "ns", "lease", "mine", "-o", "json", "--ns", ns)
	if err := json.Unmarshal([]byte(text), &r); err != nil || r.Lease != "mine" || r.Seconds <= 0 || r.Seconds > 3600 {
		t.Errorf("as JSON: got %s, %v, want up to 3600 seconds", text, err)
	}
	must(t, "call", "PYRONAME:Pyro.NameServer", "revoke", "mine", "--ns", ns)
	if r := cli(t, "ns", "lease", "mine", "--ns", ns); r.code != env.ExitNotFound || !strings.Contains(r.stderr, "mine has ended") {
		t.Errorf("revoked: got %+v, want exit 4, and that it has ended", r)
	}
}

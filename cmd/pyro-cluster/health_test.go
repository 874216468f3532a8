package main

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testcert"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
)

// TestWhoIsWell stops one node of three after the other: the list of nodes says who is gone, also
// when the one that is left knows no leader.
func TestWhoIsWell(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p := testport.Reserve(t, 1, 2, 10, 11, 12)
	var peers, addresses []string
	for i := range 3 {
		addresses, peers = append(addresses, join("localhost", p+i)), append(peers, join("localhost", p+10+i))
	}
	var nodes []*command
	for i := range 3 {
		nodes = append(nodes, start(t, "server", "--data-dir", filepath.Join(dir, fmt.Sprint(i)), "--port", fmt.Sprint(p+i), "--raft-port", fmt.Sprint(p+10+i),
			"--http-port", "0", "--profile", "lan", "--expect", "3", "--join", strings.Join(peers, ","), "--log-level", "error"))
	}
	for _, n := range nodes {
		n.line("ready")
	}
	publishedNodes(t, strings.Join(addresses, ","), 3)
	const row = `\S+ +- +(leader|voter) +true +true +\d+ +n-\w+ +localhost:%d .*\n`
	members := []string{"cluster", "members", "--ns", addresses[0]} // the others are found by it
	steps := []struct {
		stop           int // the node that is stopped before
		code           int
		stdout, stderr string
	}{
		{-1, env.ExitOK, fmt.Sprintf(row+row+row, p, p+1, p+2), ``},
		{2, env.ExitOK, fmt.Sprintf(row+row, p, p+1) + fmt.Sprintf(`\S+ +- +voter +false +false +- +- +localhost:%d .*\n`, p+2), `n-\w+ is unreachable: nobody listens there\n`},
		{1, env.ExitUnreachable, fmt.Sprintf(`\S+ +- +voter +true +false +0 +- +localhost:%d .*\n(\S+ +- +voter +false +false +- +- +.*\n){2}`, p),
			`n-\w+ is not ready: no leader is known.*\n(n-\w+ is unreachable: nobody listens there\n){2}pyro-cluster: cluster members: no node is ready: start nodes until a quorum runs\n`},
	}
	for _, step := range steps {
		if step.stop >= 0 {
			if r := nodes[step.stop].stop(); r.code != env.ExitOK {
				t.Fatalf("stop: exit %d, %s", r.code, r.stderr)
			}
		}
		want := regexp.MustCompile(`^ID +NAME +ROLE +ALIVE +READY +LAG +LEADER +PYRO +RAFT +HTTP +VERSION\n` + step.stdout + `$`)
		// The others may be electing a leader, or not have noticed yet.
		eventually(t, fmt.Sprintf("node %d stopped", step.stop), "", func() string {
			r := cli(t, members...)
			if r.code != step.code || !want.MatchString(r.stdout) || !regexp.MustCompile(`^`+step.stderr+`$`).MatchString(r.stderr) {
				return fmt.Sprintf("exit %d, want %d\n%s\n%s\nwant\n%s\n%s", r.code, step.code, r.stdout, r.stderr, want, step.stderr)
			}
			return ""
		})
	}
	r := cli(t, append(members, "-o", "json")...)
	var rows []diagnosis.Node
	if err := json.Unmarshal([]byte(r.stdout), &rows); err != nil || r.code != env.ExitUnreachable || len(rows) != 3 || len(rows[0].Knows) != 3 || len(rows[1].UnreachedBy) != 1 {
		t.Errorf("as JSON: exit %d, %v, %s", r.code, err, r.stdout)
	}
}

// TestWhoWorks: of a group whose members stand by, the list shows the one that gets the calls.
func TestWhoWorks(t *testing.T) {
	t.Parallel()
	for want, r := range map[string]memberRow{
		"yes": {Alive: true}, "standby": {Alive: true, Standby: true}, "no": {},
	} {
		if got := r.works(); got != want {
			t.Errorf("%+v: got %q, want %q", r, got, want)
		}
	}
}

// TestCertificateMetrics: a node tells when its certificates expire, those of files that were
// replaced as well.
func TestCertificateMetrics(t *testing.T) {
	t.Parallel()
	a := testcert.New(t, "authority")
	nodeCert, nodeKey := a.Issue(t, "n1", "localhost", cluster.DefaultNodeURI)
	cert, key := a.Issue(t, "server", "localhost")
	httpPort := testport.Reserve(t)
	c := start(t, oneNode(t.TempDir(), "--http-port", fmt.Sprint(httpPort), "--node-cert", nodeCert, "--node-key", nodeKey, "--node-ca", a.File,
		"--tls-cert", cert, "--tls-key", key, "--tls-client-ca", a.File)...)
	c.line("ready")
	for _, want := range []string{
		`{flag="node-cert",subject="CN=n1"}`, `{flag="node-ca",subject="CN=authority"}`, `{flag="tls-cert",subject="CN=server"}`, `{flag="tls-client-ca",subject="CN=authority"}`,
	} {
		samples, text := scrape(t, httpPort)
		if samples["pyro_certificate_expiry_timestamp_seconds"+want] < 1e9 {
			t.Errorf("no time for %s in\n%s", want, text)
		}
	}
}

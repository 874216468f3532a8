package main

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// A keeper serves as the other end, since it accepts both secrets and server tokens.
func TestClientsFollowTheSecretFile(t *testing.T) {
	t.Parallel()
	own, accepted := filepath.Join(t.TempDir(), "own"), filepath.Join(t.TempDir(), "accepted")
	writeFile(t, own, secretOf("old"))
	writeFile(t, accepted, secretOf("old"))
	keeper := python.URI{Protocol: "PYRO", Object: "Pyro.Daemon", Host: "localhost", Port: testport.Reserve(t)}
	start(t, "keeper", t.TempDir(), "--port", strconv.Itoa(keeper.Port), "--secret-file", accepted).line("serving")
	connect := func(opts core.ProxyOptions) error {
		p := core.NewProxy(keeper, opts)
		defer p.Close()
		return p.Ping(t.Context())
	}

	toNodes, err := (&env.Security{SecretFile: own}).ProxyOptions()
	if err != nil {
		t.Fatal(err)
	}
	names, err := naming.NewClient([]string{join(keeper.Host, keeper.Port)}, naming.ClientOptions{Proxy: toNodes})
	if err != nil {
		t.Fatal(err)
	}
	defer names.Close()
	toServers := env.WithoutSecret(toNodes)
	if toServers.Handshake != nil || toServers.Credentials != nil {
		t.Fatal("servers would get the secret")
	}
	expect := func(when string, want error) {
		t.Helper()
		for kind, opts := range map[string]core.ProxyOptions{"secret": toNodes, "token": toServers, "token of a group proxy": {ServerToken: names.ServerToken}} {
			if err := connect(opts); !errors.Is(err, want) {
				t.Errorf("%s, %s: got %v, want %v", when, kind, err, want)
			}
		}
	}

	expect("at the start", nil)
	if err := os.Remove(own); err != nil {
		t.Fatal(err)
	}
	expect("without the file", nil)
	writeFile(t, accepted, secretOf("new"))
	expect("with a removed secret", core.ErrNotAdmitted)
	writeFile(t, own, secretOf("new"))
	expect("after the rotation", nil)
	writeFile(t, own, "")
	expect("with an empty file", nil)

	other := keeper
	other.Port++
	replayed := core.ProxyOptions{ServerToken: func(python.URI) string { return names.ServerToken(other) }}
	if err := connect(replayed); !errors.Is(err, core.ErrNotAdmitted) {
		t.Errorf("a token for another server: got %v, want a refusal", err)
	}
}

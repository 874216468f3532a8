package loadtest

import (
	"context"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const shopRules = `rules:
  - {who: seller, may: "register:shop"}
  - {who: worker, may: ["register:jobs", "subscribe:jobs"]}
  - {who: [joe, bob], may: ["lookup:shop", "call:shop.*"]}
  - {who: bob, may not: "call:shop.pid"}
`

func TestSecureRunAppliesTheRules(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const script = `
import pyro_cluster as pc
from pyro_cluster import load

shop = pc.connect().proxy("shop")

@load.task
def pid():
    shop.pid()
`
	u := newUserPrograms(t)
	settings := func(identities ...string) func(*Settings) {
		return func(s *Settings) {
			s.Call, s.Python, s.Spawn, s.Commands = "PYRONAME:shop pid", e2e.Python(t), "nodes=1,shop=1", []string{u.command("shop")}
			s.ACLFile, s.Identities = fileWith(t, "rules.yaml", shopRules), identities
			s.Rate, s.Duration, s.Timeout, s.SLO = "10", time.Second, time.Minute, "errors=0"
		}
	}
	rep, _ := runOf(t, config(t, func(s *Settings) {
		settings("joe", "shop=seller")(s)
		s.Call, s.Script = "", fileWith(t, "shop_load.py", script)
		s.Spawn, s.Commands = "nodes=1,shop=1,worker=1", append(s.Commands, u.command("worker"))
		s.Fault = []string{"restart:worker@100ms"}
	}))
	if rep.Total.Good == 0 || rep.Total.Failed() > 0 || rep.CutShort {
		t.Errorf("%d good and %d failed tasks, problems %q", rep.Total.Good, rep.Total.Failed(), rep.Problems)
	}
	for want, identities := range map[string][]string{
		"bob may not call:shop.pid (line 5: may not call:shop.pid)": {"bob", "shop=seller"},
		"shop may not register:":                                    {"joe"},
	} {
		if _, err := Run(t.Context(), config(t, settings(identities...)), &notes{t: t}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", identities, err, want)
		}
	}
}

func TestSecureTestServers(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, servers := range []string{"replicas=1,python=1", "replicated=1", "replicated-python=1", "replicated-python=1,library=pyro_cluster"} {
		rep, _ := runOf(t, config(t, func(s *Settings) {
			s.Spawn, s.Secure, s.Python, s.Client = "nodes=1,"+servers, true, e2e.Python(t), []string{clientGo, clientThreads}
			s.Callers, s.Duration, s.Timeout = 2, 500*time.Millisecond, time.Minute
		}))
		if !rep.OK || rep.Total.Failed() > 0 {
			t.Errorf("%s: %d failed calls, problems %q", servers, rep.Total.Failed(), rep.Problems)
		}
		if !rep.Target.Secure {
			t.Errorf("%s: the report does not say that the run was secured", servers)
		}
	}
}

func TestSecureTestbed(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	var keys []string
	t.Cleanup(func() { // runs after the testbed is closed
		for _, key := range keys {
			if _, err := os.Stat(key); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("%s is left: %v", key, err)
			}
		}
	})
	w := testbedInjector{testbed: testbedOf(t, config(t, func(s *Settings) {
		s.Spawn, s.Secure, s.Fault = "nodes=3,replicas=1", true, []string{"partition:leader@1s+1s"}
	}))}
	keys, _ = filepath.Glob(filepath.Join(string(w.pki), "*.key")) // the pattern is valid
	if len(keys) != 3 {
		t.Errorf("got the keys %q, want those of the nodes, the tester and the load", keys)
	}
	for _, key := range keys {
		if info, err := os.Stat(key); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v; want a private file", key, info, err)
		}
	}

	stranger, err := naming.NewClient(w.nodes.Addresses(), naming.ClientOptions{Timeout: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	defer stranger.Close()
	if _, err := stranger.Nodes(t.Context()); err == nil {
		t.Error("the nodes answer without TLS")
	}

	// A leader loses its role only if the proxies recognize the connections that it has dialled.
	leader := func(ctx context.Context) ([]string, error) {
		return w.byRole(ctx, targetLeader, rand.New(rand.NewPCG(1, 1)))
	}
	old, err := leader(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Inject(t.Context(), fault.Spec{Kind: fault.Partition}, old[0]); err != nil {
		t.Fatal(err)
	}
	err = poll(t.Context(), func(ctx context.Context) error {
		now, err := leader(ctx)
		if err == nil && now[0] == old[0] {
			return errors.New("the partitioned node still leads")
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

package loadtest

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

func TestPublishThroughFailover(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	rep, _ := runOf(t, config(t, func(s *Settings) {
		s.Spawn, s.Work, s.Rate, s.Duration, s.Timeout = "nodes=3,replicas=1", "publish", "40", 4*time.Second, time.Minute
		s.Fault, s.SLO = []string{"kill:leader@1s+1s"}, "twice=0,lost=0,phantom=0,delivery-max<1m"
	}))
	if timed := rep.Delivery.Latency.Count; !held(rep) || timed < rep.Total.Good || timed >= rep.Ledger.Ran {
		t.Errorf("SLO %+v, %d timed deliveries; want one for each event after the warm-up", rep.SLO, timed)
	}
}

// TestExternalState loads a topic and replicated counters in a cluster that the run did not start.
func TestExternalState(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := &spawn.Cluster{Program: e2e.Program(t), Dir: t.TempDir()}
	defer nodes.Stop(syscall.SIGKILL)
	if err := nodes.Start(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	external := func(change func(s *Settings)) *Config {
		return config(t, func(s *Settings) {
			s.NS, s.Rate, s.Duration, s.SLO = nodes.Addresses(), "20", 300*time.Millisecond, "errors=0,twice=0,lost=0"
			change(s)
		})
	}
	check := func(change func(s *Settings)) {
		t.Helper()
		if rep, _ := runOf(t, external(change)); !okAtAnyRate(rep) || rep.Ledger.Ran == 0 {
			t.Errorf("SLO %+v, problems %q, ledger %+v", rep.SLO, rep.Problems, rep.Ledger)
		}
	}

	check(func(s *Settings) { s.Work = "publish:24B,publish:127KiB" })
	client, err := events.NewClient(nodes.Addresses(), events.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	topics, err := client.Topics(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, topic := range topics {
		if topic.Kind == "durable" {
			t.Errorf("the run left the topic %s", topic.Pattern)
		}
	}

	for name, cmd := range map[string]*exec.Cmd{
		"go":      exec.Command(e2e.Program(t), "loadtest", "serve", "--group", "go", "--replicated", "primary"),
		"counter": exec.Command(e2e.Python(t), "-B", "serve_counter.py"),
	} {
		cmd.Env = append(os.Environ(), "PCLUSTER_NS="+nodes.Addresses()[0], "PYTHONPATH="+e2e.Path("python"))
		p, err := spawn.Start(name, cmd)
		if err != nil {
			t.Fatal(err)
		}
		defer p.End(syscall.SIGKILL)
		counter := func(s *Settings) { s.Target, s.Replicated, s.Work = "PYRONAME:"+name, true, "add=3,read" }
		await(t, func() string {
			steps, err := DryRun(t.Context(), external(func(s *Settings) {
				counter(s)
				s.Fault, s.FaultExec = []string{"kill:primary@0s"}, []string{": {host}:{port}"}
			}))
			if err != nil {
				return err.Error()
			}
			if strings.HasSuffix(steps[0].Command, nodes.Addresses()[0]) {
				return "the fault targets the node, not the server"
			}
			return ""
		})
		check(counter)
		check(counter) // does not see the calls of the first run
	}
}

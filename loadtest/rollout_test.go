package loadtest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

func TestRolloutsAreRefused(t *testing.T) {
	t.Parallel()
	faulting := func(texts ...string) func(*Settings) { return func(s *Settings) { s.Fault = texts } }
	external := func(commands ...string) func(*Settings) {
		return func(s *Settings) { s.Spawn, s.Commands, s.Next, s.FaultExec = "", nil, nil, commands }
	}
	for want, change := range map[string]func(*Settings){
		"that no fault deploys":       faulting("rollout:nodes@1s"),
		"nothing to roll back":        faulting("rollout:bank@2s", "rollback:bank@1s"),
		"whatever their roles":        faulting("rollout:leader@1s"),
		"last process is ready":       faulting("rollout:bank@1s+2s"),
		"has no program shop":         func(s *Settings) { s.Next = []string{"shop=x"} },
		"--next is for a program":     func(s *Settings) { s.Spawn, s.Commands = "", nil },
		"give --fault-exec 'rollout=": external(),
		"no command for rollout":      external("steer {action}"),
		"so it has no {host}":         external("rollout=ssh {host} deploy"),
	} {
		s := bankSettings()
		s.Next, s.Fault = []string{"bank=python v2/bank.py"}, []string{"rollout:bank@1s"}
		change(&s)
		if _, err := s.Config(asText); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func bankConfig(t *testing.T, faults ...string) *Config {
	s := bankSettings()
	s.Fault = faults
	c, err := s.Config(asText)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestFaultsWithoutLoadAreReported(t *testing.T) {
	t.Parallel()
	r := newRun(bankConfig(t, "rollout:bank@5s", "rollback:bank@8s"), nil)
	r.faults = []report.Fault{{Spec: "rollout:bank@5s", At: 5, TookMS: 7000}}
	r.doubtSchedule(10 * time.Second)
	text := strings.Join(r.problems, "\n")
	if !r.fatal || !strings.Contains(text, "last 2.0 s ran without load") || !strings.Contains(text, "rollback:bank@8s never began") {
		t.Errorf("fatal is %v with the problems %q", r.fatal, text)
	}
}

func TestFaultAndReplacementTakeTurns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := bankConfig(t, "kill:nodes@1s+1s")
		d := newDeployer(testbedInjector{testbed: &testbed{cfg: c}}, nil)
		d.takeTurn("node1")
		time.AfterFunc(time.Second, d.endTurn)
		began := time.Now()
		names, err := d.Resolve(t.Context(), c.faults[0], nil)
		if err != nil || len(names) != 3 || time.Since(began) < time.Second {
			t.Errorf("got %q, %v after %v, want all nodes after the step", names, err, time.Since(began))
		}
		if d.takeTurn("node2") {
			t.Error("a node is replaced while it is being killed")
		}
	})
}

func TestReadyByPort(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	url := "tcp://" + listener.Addr().String()
	if err := new(prober).askURL(t.Context(), url); err != nil {
		t.Error(err)
	}
	for text, want := range map[string]bool{url: true, url + "/health": false, "tcp://127.0.0.1": false} {
		if isReadyURL(text) != want {
			t.Errorf("%s is accepted: %v", text, !want)
		}
	}
}

func TestExternalRollout(t *testing.T) {
	t.Parallel()
	s := Defaults()
	s.Target, s.Fault = "PYRONAME:bank", []string{"rollout:bank@1s"}
	s.FaultExec = []string{"rollout=sleep 600 # {action} {name}"}
	c, err := s.Config(asText)
	if err != nil {
		t.Fatal(err)
	}
	e := newElsewhere(&target{cfg: c})
	steps, err := e.steps(t.Context())
	want := []Step{{Fault: "rollout:bank@1s", At: "1s", Target: "bank", OneOf: 1, Command: "sleep 600 # rollout bank"}}
	if err != nil || !slices.Equal(steps, want) {
		t.Errorf("got %+v, %v, want %+v", steps, err, want)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := e.Inject(ctx, c.faults[0], "bank"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want that an abort ends the command", err)
	}
}

// versionedBank notes its copy and its state_version in a file, and serves a replicated object.
const versionedBank = `
import sys
import pyro_cluster as pc

starts, copy, version = sys.argv[1:]
with open(starts, "a") as f:
    f.write(f"{copy}:v{version} ")

class Bank:
    def __init__(self):
        self.total = 0

    def add(self):
        self.total += 1

pc.serve("bank", Bank(), replicated=True, state_version=int(version))
`

func TestCopiesKeepTheirVersions(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	program := filepath.Join(t.TempDir(), "bank.py")
	if err := os.WriteFile(program, []byte(versionedBank), 0o600); err != nil {
		t.Fatal(err)
	}
	command := fmt.Sprintf("bank=%s %s %[2]s.starts {copy} ", e2e.Python(t), program)
	c := config(t, func(s *Settings) {
		s.Call, s.Spawn, s.Fault = "PYRONAME:bank add", "nodes=1,bank=3", []string{"rollout:bank@1s"}
		s.Commands, s.Next, s.Timeout = []string{command + "1"}, []string{command + "2"}, time.Minute
	})
	w, err := startTestbed(t.Context(), c, func(error) {})
	defer w.close()
	if err != nil {
		t.Fatal(err)
	}
	d := newDeployer(testbedInjector{testbed: w}, func(fault.Spec, string) func() { return func() {} })
	expectStarts := func(text, want string) {
		t.Helper()
		os.Remove(program + ".starts")
		s, _ := fault.Parse(text)
		err := fault.Run(t.Context(), []fault.Spec{s}, time.Hour, 1, d, func(fault.Event) {})
		starts, _ := os.ReadFile(program + ".starts")
		if err != nil || strings.TrimSpace(string(starts)) != want {
			t.Fatalf("%s has started %q, with the error %v; want %q", text, starts, err, want)
		}
	}
	expectStarts("rollout:bank1@0s", "1:v2")
	expectStarts("kill:bank1@0s+1ms", "1:v2")
	expectStarts("rollback:bank1@0s", "1:v1")
	expectStarts("rollout:bank1@0s", "1:v2")

	// The first write of the new version makes the old servers unready.
	bank, err := c.open(c.ref, w.nodes.Addresses())
	if err != nil {
		t.Fatal(err)
	}
	defer bank.close()
	expectStarts("stop:bank2@0s", "")
	if err := d.end(t.Context(), "bank3", syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(bank.object.Call(t.Context(), "add", nil), w.launch(t.Context(), w.copyNamed("bank3"))); err != nil {
		t.Fatal(err)
	}
	err = poll(t.Context(), func(ctx context.Context) error {
		reasons := w.knownReasons(ctx, "bank")
		if !strings.Contains(reasons, "state_version=2 has written") {
			return fmt.Errorf("the reasons are %q", reasons)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	expectStarts("rollout:bank@0s", "1:v2 3:v2")

	c.programs[0].next = "echo no such module"
	if _, err := d.Inject(t.Context(), c.faults[0], "bank1"); err == nil || !strings.Contains(err.Error(), "no such module") {
		t.Errorf("got %v, want the log of a version that exits", err)
	}
}

func TestRollingRestartOfTestServersAndNodes(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, servers := range []string{"replicas=2", "replicated=2", "replicated-python=2"} {
		t.Run(servers, func(t *testing.T) {
			rep, _ := runOf(t, config(t, func(s *Settings) {
				s.Spawn, s.Python, s.Rate, s.Duration = "nodes=3,"+servers, e2e.Python(t), "20", 2*time.Second
				s.Fault, s.SLO = []string{"rollout:all@500ms"}, "twice=0,lost=0"
			}))
			if !held(rep) || len(rep.Faults) != 1 || len(rep.Faults[0].Replacements) != 5 {
				t.Fatalf("problems %q, faults %+v", rep.Problems, rep.Faults)
			}
			previous := rep.Faults[0].At
			for _, step := range rep.Faults[0].Replacements {
				if step.At < previous || step.Ready < step.At {
					t.Errorf("the step %+v follows one that ended at %v", step, previous)
				}
				previous = step.Ready
			}
		})
	}
}

func TestFaultThatHasWaitedDoesNotBeginAfterTheLoad(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := bankConfig(t, "kill:node1@1s+1s")
		d := newDeployer(testbedInjector{testbed: &testbed{cfg: c}}, nil)
		d.takeTurn("node1")
		time.AfterFunc(5*time.Second, d.endTurn)
		load, cancel := context.WithTimeoutCause(t.Context(), 3*time.Second, errLoadEnded)
		defer cancel()
		in := &watched{injector: d, load: load, rounds: map[fault.Spec]int{}, begins: func(fault.Spec, int, []string) { t.Error("it has begun") }}
		err := fault.RunDuring(t.Context(), load, c.faults, 3*time.Second, 1, in, func(e fault.Event) { t.Errorf("got %+v", e) })
		if err != nil || !d.takeTurn("node1") {
			t.Errorf("got %v, and the claims %v; want that a rollout can continue", err, d.claims)
		}
	})
}

func TestProbeOfARolloutSpeaksFirst(t *testing.T) {
	t.Parallel()
	paused, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer paused.Close()
	uri := python.URI{Protocol: "PYRO", Object: "bank", Host: "127.0.0.1", Port: paused.Addr().(*net.TCPAddr).Port}
	// On a busy machine a probe may end before it has sent anything.
	await(t, func() string {
		if got := new(prober).existing(t.Context(), []failover.Member{{URI: uri}}); len(got) != 1 {
			t.Fatalf("got %v, want the paused server", got)
		}
		paused.(*net.TCPListener).SetDeadline(time.Now().Add(time.Second))
		conn, err := paused.Accept()
		if err != nil {
			return err.Error()
		}
		defer conn.Close()
		if n, _ := conn.Read(make([]byte, 1)); n == 0 {
			return "the probe was silent"
		}
		return ""
	})
}

package loadtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/proctree"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// userProgram serves or works under the name of its first argument, and has a child that leaves its
// process group.  It records both process ids in the file of its second argument.
// The second copy of a worker has two subscriptions.  The workers "stock" and "boxed" cannot be matched to a process:
// one gives no process id, and the other that of a container's first process.
const userProgram = `
import os, subprocess, sys, threading
import pyro_cluster as pc

name, pids = sys.argv[1:]
child = subprocess.Popen(["sleep", "600"], start_new_session=True)
with open(pids, "w") as f:
    print(os.getpid(), child.pid, file=f)
print("starting", name)

class Service:
    def pid(self):
        return os.getpid()

    def crash(self):
        self.calls = getattr(self, "calls", 0) + 1
        if self.calls > 3:
            print("out of luck")
            os._exit(3)

if name == "stock":
    import Pyro5.api
    @Pyro5.api.expose
    class Worker:
        def event(self, event):
            pass
    daemon, worker = Pyro5.api.Daemon(), Worker()
    daemon.register(worker)
    with Pyro5.api.Proxy("PYRONAME:Pyro.EventService") as service:
        service.create_topic("jobs")
        service.subscribe_durable("jobs", name, worker)
    daemon.requestLoop()
if name == "boxed":
    os.getpid = lambda: 1
    with pc.connect(timeout=60) as cluster:
        cluster.create_topic("jobs")
        for job in cluster.subscribe("jobs", durable=name):
            job.ack()
if name == "worker":
    with pc.connect(timeout=60) as cluster:
        cluster.create_topic("jobs")
        def work():
            for job in cluster.subscribe("jobs", durable=name):
                job.ack()
        if pids.endswith("2.pids"):
            threading.Thread(target=work, daemon=True).start()
        work()
pc.serve(name, Service(), replicated=name == "bank")
`

// userPrograms is a directory with userProgram, and the process ids of its copies.
type userPrograms struct {
	t   *testing.T
	dir string
}

func newUserPrograms(t *testing.T) userPrograms {
	u := userPrograms{t, t.TempDir()}
	if err := os.WriteFile(filepath.Join(u.dir, "program.py"), []byte(userProgram), 0o600); err != nil {
		t.Fatal(err)
	}
	return u
}

// command keeps a shell between the load tester and the program.
func (u userPrograms) command(name string) string {
	return fmt.Sprintf("%s=%s %s/program.py %[1]s %[3]s/%[1]s{copy}.pids; exit $?", name, e2e.Python(u.t), u.dir)
}

// states returns the state of a copy and of its child as ps shows it, or "-" for one that is gone.
func (u userPrograms) states(name string) (states string) {
	pids, err := os.ReadFile(filepath.Join(u.dir, name+".pids"))
	if err != nil {
		u.t.Fatal(err)
	}
	for pid := range strings.FieldsSeq(string(pids)) {
		stat, _ := os.ReadFile("/proc/" + pid + "/stat")
		_, rest, _ := strings.Cut(string(stat), ") ")
		states += (rest + "-")[:1]
	}
	return states
}

func (u userPrograms) awaitStates(name, want string) {
	u.t.Helper()
	for began := time.Now(); u.states(name) != want; time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			u.t.Fatalf("%s and its child are in the states %q, want %q", name, u.states(name), want)
		}
	}
}

func testbedOf(t *testing.T, c *Config) *testbed {
	t.Helper()
	w, err := startTestbed(t.Context(), c, func(err error) { t.Errorf("aborted: %v", err) })
	t.Cleanup(func() {
		if err := w.close(); err != nil {
			t.Error(err)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	return w
}

func TestFaultsOfPrograms(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	u := newUserPrograms(t)
	w := testbedOf(t, config(t, func(s *Settings) {
		s.Call, s.Spawn, s.Fault = "PYRONAME:bank pid", "nodes=1,bank=2,shop=2,worker=2", []string{"kill:primary@1s"}
		s.Commands = []string{u.command("bank"), u.command("shop"), u.command("worker")}
	}))
	in := testbedInjector{testbed: w}
	inject := func(kind fault.Kind, name, states string) (heal func()) {
		t.Helper()
		undo, err := in.Inject(t.Context(), fault.Spec{Kind: kind, Duration: time.Second}, name)
		if err != nil {
			t.Fatal(err)
		}
		u.awaitStates(name, states)
		return func() {
			if err := undo(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}

	bank, err := w.cfg.open(w.cfg.ref, w.nodes.Addresses())
	if err != nil {
		t.Fatal(err)
	}
	defer bank.close()
	var pid int
	if err := bank.object.Call(t.Context(), "pid", &pid); err != nil {
		t.Fatal(err)
	}
	primary, err := in.Resolve(t.Context(), w.cfg.faults[0], nil)
	if err != nil {
		t.Fatal(err)
	}
	if pids, _ := os.ReadFile(filepath.Join(u.dir, primary[0]+".pids")); !strings.HasPrefix(string(pids), fmt.Sprint(pid, " ")) {
		t.Errorf("process %d answers, but the primary is %s with the processes %s", pid, primary, pids)
	}

	inject(fault.Pause, "shop2", "TT")()
	inject(fault.Stop, "shop2", "--")()
	for _, name := range []string{primary[0], "shop1", "worker1"} {
		heal := inject(fault.Kill, name, "--")
		// The nodes still know the killed process, which must not pass for its successor.
		c := w.copyNamed(name)
		w.mark(w.down, name, false)
		if _, err := w.checkCopies(t.Context(), c.program, w.copiesOf(c.program), nil); err == nil {
			t.Errorf("%s counts as ready while it is dead", name)
		}
		heal()
		if states := u.states(name); strings.Contains(states, "-") {
			t.Errorf("%s is healed, and its processes are in the states %q", name, states)
		}
	}
	if err := w.awaitPrograms(t.Context()); err != nil {
		t.Error(err)
	}

	w.cfg.programs[1].name, w.readyTimeout = "typo", 0
	err = w.awaitPrograms(t.Context())
	for _, want := range []string{`2 servers or workers`, "--ready typo=URL", "starting shop"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestProgramIsReadyByURL(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	port, claim, err := spawn.ClaimPort()
	if err != nil {
		t.Fatal(err)
	}
	defer claim.Close()
	url := fmt.Sprintf("http://127.0.0.1:%d/", port)
	w := testbedOf(t, config(t, func(s *Settings) {
		s.Call, s.Spawn, s.Ready = "PYRONAME:bank pid", "nodes=1,web=1", []string{"web=" + url}
		s.Commands = []string{fmt.Sprintf("web=%s -m http.server -b 127.0.0.1 -d %s %d", e2e.Python(t), t.TempDir(), port)}
	}))
	if err := new(prober).askURL(t.Context(), url); err != nil {
		t.Errorf("the program is ready, but: %v", err)
	}
	if err := w.launch(t.Context(), w.copies[0]); err == nil || !strings.Contains(err.Error(), "has not been started") {
		t.Errorf("got %v, want a refusal to take another server for the program", err)
	}
	if err := w.findReplicated(t.Context()); err == nil || !strings.Contains(err.Error(), "no replicated object") {
		t.Errorf("got %v, want a refusal of the target primary", err)
	}
}

func TestProgramThatExitsFailsTheRun(t *testing.T) {
	t.Parallel()
	u := newUserPrograms(t)
	c := config(t, func(s *Settings) {
		s.Call, s.Spawn, s.Commands = "PYRONAME:shop crash", "nodes=1,shop=1", []string{u.command("shop")}
		s.Rate, s.Warmup, s.Duration = "10", 0, time.Hour
	})
	rep, err := Run(t.Context(), c, &notes{t: t})
	if err != nil {
		t.Fatal(err)
	}
	problems := strings.Join(rep.Problems, "\n")
	if rep.OK || strings.Count(problems, "shop1 exited by itself (exit code 3)") != 1 || !strings.Contains(problems, "out of luck") {
		t.Errorf("ok is %v with the problems %q, want a failure with the end of the log", rep.OK, problems)
	}
	if states := u.states("shop1"); states != "--" {
		t.Errorf("processes are left in the states %q", states)
	}

	c.programs[0].command = "echo no such module; exit 0"
	if _, err := Run(t.Context(), c, &notes{t: t}); err == nil || !strings.Contains(err.Error(), "no such module") {
		t.Errorf("got %v, want the log of a program that ends at its start", err)
	}
}

func TestProgramsEndWithTheLoadTester(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, sig := range []syscall.Signal{syscall.SIGINT, syscall.SIGKILL} {
		t.Run(sig.String(), func(t *testing.T) {
			t.Parallel()
			u := newUserPrograms(t)
			scenario := filepath.Join(u.dir, "scenario.yaml")
			text := fmt.Sprintf("call: PYRONAME:shop pid\nspawn: nodes=1,shop=1\ncommand:\n- %s\nrate: 10\nduration: 10m\n", u.command("shop"))
			if err := os.WriteFile(scenario, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			cmd := exec.Command("sh", "-c", `exec "$@" 2>&1`, "sh", e2e.Program(t), "loadtest", "run", "--scenario", scenario)
			tester, err := spawn.Start("loadtest", cmd)
			if err != nil {
				t.Fatal(err)
			}
			_, err = tester.Line(t.Context(), "generating load")
			if ended := tester.End(sig); err != nil || ended != nil {
				t.Fatal(err, ended)
			}
			u.awaitStates("shop1", "--")
		})
	}
}

// A server in a container is no descendant of the command that has started it.
func TestServersWithoutALocalProcess(t *testing.T) {
	t.Parallel()
	w, p := &testbed{}, &program{}
	for _, name := range []string{"shop1", "shop2"} {
		tree, err := proctree.Start(exec.Command("sleep", "600"), 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			tree.SignalAll(syscall.SIGKILL)
			tree.Finish()
		})
		c := &programCopy{program: p, name: name}
		c.latest.Store(&launch{Tree: tree})
		w.copies = append(w.copies, c)
	}
	at := func(ports ...int) (uris []python.URI) {
		for _, port := range ports {
			uris = append(uris, python.URI{Host: "127.0.0.1", Port: port})
		}
		return uris
	}
	for _, tt := range []struct {
		servers, others []python.URI
		isReady         bool
	}{
		{at(1), nil, false},
		{at(1, 2), nil, true},
		{at(1, 2), at(1, 2), false},
		{at(1, 2, 3), at(1, 2), true},
	} {
		if idle := w.copiesWithoutServer(t.Context(), w.copies[:1], tt.servers, tt.others); (len(idle) == 0) != tt.isReady {
			t.Errorf("%+v: %v have no server", tt, namesOf(idle))
		}
	}
}

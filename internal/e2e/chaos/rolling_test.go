package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/workload"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// memberNodes is in the environment of a process that is a member of the group "bank": the nodes.
const memberNodes = "CHAOS_MEMBER_NODES"

// countingBank counts its calls.
type countingBank struct{ ran atomic.Int64 }

func (b *countingBank) Deposit(amount int) int {
	b.ran.Add(1)
	return amount
}

// runMember serves a member until SIGTERM, and prints how many calls ran there.
func runMember(ctx context.Context) error {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGTERM)
	defer stop()
	b := new(countingBank)
	err := naming.Serve(ctx, map[string]any{"bank": b}, naming.ServeOptions{
		Group: &naming.JoinOptions{},
		Nodes: strings.Split(os.Getenv(memberNodes), ","),
		Ready: func(uris map[string]python.URI) { fmt.Println("serving", uris["bank"]) },
	})
	fmt.Println("ran", b.ran.Load())
	return err
}

// restarted is a cluster with a group, "bank", of which all programs are restarted.
type restarted struct {
	*spawn.Cluster
	members []*spawn.Process // the first is in Go, the others are stock Python programs
	ran     int              // calls at members that have ended
}

// python starts a stock program, which finds a node by asking all of them, as on a network.
func (r *restarted) python(t testing.TB, name string, env []string, args ...string) *spawn.Process {
	t.Helper()
	cmd := pythonCommand(t, args...)
	cmd.Env = append(append(cmd.Env, r.PyroEnv()...), "PYRO_NS_HOST=0.0.0.0") // no loopback address, which Pyro would try first
	cmd.Env = append(cmd.Env, env...)
	return launch(t, name, cmd)
}

func (r *restarted) startMember(t *testing.T, i int) {
	t.Helper()
	r.members[i], _ = r.newMember(t, i, i == 0)
}

// newMember starts member i, in Go or in Python, and returns when it serves.
func (r *restarted) newMember(t testing.TB, i int, inGo bool) (member *spawn.Process, uri string) {
	t.Helper()
	name := fmt.Sprint("bank", i+1)
	if inGo {
		cmd := exec.Command(os.Args[0])
		cmd.Env = append(os.Environ(), memberNodes+"="+strings.Join(r.Addresses(), ","))
		member = launch(t, name, cmd)
	} else {
		member = r.python(t, name, nil, filepath.Join("testdata", "rolling_member.py"), name)
	}
	uri, err := member.Line(t.Context(), "serving")
	if err != nil {
		t.Fatal(err)
	}
	return member, uri
}

func (r *restarted) stopMember(t *testing.T, i int) {
	t.Helper()
	err := r.members[i].End(syscall.SIGTERM)
	line, err2 := r.members[i].Line(t.Context(), "ran")
	ran, err3 := strconv.Atoi(line)
	if err := errors.Join(err, err2, err3); err != nil {
		t.Fatal(err)
	}
	r.ran += ran
}

// stockClient is a stock program that calls the group through the nodes.
type stockClient struct {
	*spawn.Process
	errors int // how many errors the program may see
}

// startClients starts two programs of each kind.
func (r *restarted) startClients(t *testing.T) (clients []stockClient) {
	t.Helper()
	script := filepath.Join("testdata", "rolling_client.py")
	for _, n := range []string{"1", "2"} {
		clients = append(clients,
			stockClient{r.python(t, "retries"+n, []string{"PYRO_MAX_RETRIES=1"}, script), 0},
			stockClient{r.python(t, "connects"+n, nil, script, "connect"), 0},
			stockClient{r.python(t, "neither"+n, nil, script), r.Size()}) // one for each restart of its node
	}
	return clients
}

// end ends the program and returns how many of its calls were answered.
func (c stockClient) end(t *testing.T) (answered int) {
	t.Helper()
	var result struct {
		Calls  int
		Errors []string
	}
	err := c.End(syscall.SIGTERM)
	line, err2 := c.Line(t.Context(), "result")
	if err := errors.Join(err, err2, json.Unmarshal([]byte(line), &result)); err != nil {
		t.Fatal(err)
	}
	t.Logf("%s: %d calls, errors %q", c.Name, result.Calls, result.Errors)
	if len(result.Errors) > c.errors {
		t.Errorf("%s saw %d errors, want at most %d", c.Name, len(result.Errors), c.errors)
	}
	return result.Calls - len(result.Errors)
}

// TestRollingRestart restarts everything by SIGTERM, one program after the other, while clients
// call a method that must not run twice.  The calls that were answered have run once, and the
// others have not.
func TestRollingRestart(t *testing.T) {
	t.Parallel()
	r := &restarted{members: make([]*spawn.Process, 3)}
	r.Cluster = start(t, &spawn.Cluster{Program: e2e.Program(t), Dir: t.TempDir(), Flags: []string{"--route", "bank"}})
	for i := range r.members {
		r.startMember(t, i)
	}
	ns := connect(t, r.Addresses())
	defer ns.Close()
	callers := startDepositors(t, ns)
	clients := r.startClients(t)
	waitCtx, cancel := context.WithTimeout(t.Context(), 2*time.Minute) // far more than it takes
	defer cancel()
	goOn := func() {
		t.Helper()
		callers.AwaitUntil(waitCtx, 100)
		for _, c := range clients {
			c.Skip()
			if _, err := c.Line(waitCtx, "goes on"); err != nil {
				t.Fatal(err)
			}
		}
	}
	goOn()
	for i := range r.members {
		r.stopMember(t, i)
		goOn()
		r.startMember(t, i)
	}
	for i := range r.Size() {
		if err := r.End(i, syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		goOn()
		if err := errors.Join(r.Launch(i), r.AwaitReady(t.Context(), i)); err != nil {
			t.Fatal(err)
		}
	}
	goOn()

	answered := callers.end()
	t.Logf("Go clients: %d calls", answered)
	for _, c := range clients {
		answered += c.end(t)
	}
	for i := range r.members {
		r.stopMember(t, i)
	}
	if r.ran != answered {
		t.Errorf("%d calls ran, and %d were answered", r.ran, answered)
	}
}

// depositors are goroutines that call the group all the time.
type depositors struct {
	*workload.Gaps
	end func() (answered int)
}

// startDepositors fails the test when a call fails.
func startDepositors(t *testing.T, ns *naming.Client) depositors {
	bank := failover.New("bank", ns, failover.Options{})
	d := depositors{Gaps: workload.NewGaps()}
	ctx, cancel := context.WithCancel(t.Context())
	var callers sync.WaitGroup
	for range 4 {
		callers.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				var got int
				if err := bank.Call(context.WithoutCancel(ctx), "deposit", &got, i); err != nil || got != i {
					t.Errorf("call of a Go client: got %d, %v, want %d", got, err, i)
					continue
				}
				d.Good()
			}
		})
	}
	d.end = sync.OnceValue(func() int {
		cancel()
		callers.Wait()
		bank.Close()
		return d.Answers()
	})
	t.Cleanup(func() { d.end() })
	return d
}

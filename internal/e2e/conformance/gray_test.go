//go:build conformance

package conformance

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/machines"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/workload"
)

var hasMachines = flag.Bool("conformance.machines", false, "the test is root in namespaces of its own, and may make machines")

const (
	// ownAddress is where machines reach the processes of the test.
	ownAddress = "10.77.0.254"
	// noticeTime is how long a node takes to notice that it cannot serve: the timeout of a request, from the next write on.
	noticeTime = 4 * time.Second
)

// grayFaults leave a node half alive, until the test ends.
var grayFaults = []struct {
	name   string
	inject func(t *testing.T, w *testbed, sick int)
}{
	{"hung-disk", hangDisk},
	{"frozen", func(t *testing.T, w *testbed, sick int) { must(t, w.nodes.Signal(sick, syscall.SIGSTOP)) }},
	{"cut-off", cutOff},
	{"moved", move},
}

func hangDisk(t *testing.T, w *testbed, sick int) {
	const syncs = "fsync,fdatasync"
	strace := w.spawn(t, "strace", exec.Command("strace", "-f", "-o", os.DevNull, "-e", "trace="+syncs,
		"-e", "inject="+syncs+":delay_enter=600s", "-p", strconv.Itoa(w.nodes.PID(sick))))
	eventually(t, "strace has attached", func() bool { return strings.Contains(strace.Tail(), "attached") })
}

func cutOff(t *testing.T, w *testbed, sick int) {
	all := w.nodes.Machines
	for _, other := range without(all, sick) {
		lose(t, all[sick], other)
		lose(t, other, all[sick])
	}
}

// move restarts the node on the spare machine.  What it advertises leads to the old one, where nobody answers.
func move(t *testing.T, w *testbed, sick int) {
	n := w.nodes
	cutOff(t, w, sick)
	lose(t, n.Machines[sick], ownAddress)
	must(t, n.Kill(sick))
	n.Machines[sick] = n.Machines[n.Size()]
	must(t, n.Launch(sick))
}

func without(all []string, i int) []string { return slices.Concat(all[:i], all[i+1:]) }

func lose(t *testing.T, from, to string) {
	_, err := machines.Lose(from, to)
	must(t, err)
}

// TestGrayFailures checks that a node that is half alive is no worse than a dead one, for each library.
func TestGrayFailures(t *testing.T) {
	if !*hasMachines {
		t.Skip("needs namespaces: make test-gray")
	}
	const perCluster = 4 // three nodes, and a spare machine
	roles := []string{"leader", "follower"}
	var addresses []string
	for i := range perCluster * len(roles) * len(grayFaults) {
		addresses = append(addresses, fmt.Sprint("10.77.0.", i+1))
	}
	must(t, machines.Connect(addresses...))
	for _, f := range grayFaults {
		for _, role := range roles {
			own := addresses[:perCluster]
			addresses = addresses[perCluster:]
			t.Run(f.name+"-"+role, func(t *testing.T) {
				t.Parallel()
				n := nodesOn(t, own)
				n.start(t)
				sick := n.Index(n.admin(t, "cluster", "leader"))
				if role == "follower" {
					sick = (sick + 1) % n.Size()
				}
				checkGrayFailure(t, newTestbed(t, n, pythonReplicated, 1, 0), sick, f.inject)
			})
		}
	}
}

// nodesOn returns nodes that have machines of their own, and are not started yet.
func nodesOn(t *testing.T, addresses []string) *nodes {
	return &nodes{
		serverHost: ownAddress,
		Program:    e2e.Program(t), Dir: t.TempDir(), Profile: "default", Flags: []string{"--insecure"},
		Machines: addresses, Command: machines.Command,
	}
}

func checkGrayFailure(t *testing.T, w *testbed, sick int, inject func(*testing.T, *testbed, int)) {
	healthy := without(w.nodes.Addresses(), sick)
	waits := workload.Waits{
		Busy: w.operations(t, "busy"), Idle: w.operations(t, "idle"),
		Control: workload.Config{Nodes: healthy}.NodeOperations(t, "control")["lock/control"],
		Twice:   regexp.MustCompile(`^(read|write)/go-`),
		// The threshold is just below the time that Python gives a connection.
		Pause: 500 * time.Millisecond, Threshold: 480 * time.Millisecond, Period: 25 * time.Second,
	}
	waits.Check(t, func() {
		inject(t, w, sick)
		time.Sleep(noticeTime)
		eventually(t, "another node leads", func() bool {
			leader := w.nodes.admin(t, "cluster", "leader", "--ns", strings.Join(healthy, ","))
			return slices.Contains(healthy, leader)
		})
	})
}

// operations crosses the libraries with the services of the nodes, and with reads and writes of the object.
func (w *testbed) operations(t *testing.T, id string) map[string]workload.Operation {
	all := workload.Config{Nodes: w.nodes.Addresses()}.NodeOperations(t, "go-"+id)
	for _, method := range []string{"read", "write"} {
		all[method+"/go-"+id] = operationOf(w.groupProxy(t), method, id, nothing.name, nothing.arg)
	}
	python := w.startPythonClients(t)
	for _, kind := range []clientKind{blockingClient, asyncioClient} {
		owner := fmt.Sprint(kind, "-", id)
		for _, name := range []string{"lookup", "lock", "publish", "job", "read", "write"} {
			all[name+"/"+owner] = operationOf(python.invoker(kind, ""), "operation", name, owner)
		}
	}
	return all
}

func operationOf(invoke invoker, method string, args ...any) workload.Operation {
	return func(context.Context) error {
		r := invoke(workload.OperationTimeout, method, args...)
		if r.Outcome != succeeded {
			return errors.New(r.Error)
		}
		return nil
	}
}

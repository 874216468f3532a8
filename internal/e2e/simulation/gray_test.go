package simulation

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/simulation/simdisk"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/workload"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

var allGray = flag.Bool("simulate.gray", false, "run all of TestGrayFailures, and not only quickGray")

// quickGray has one case for each reason for which a node refuses calls.
var quickGray = []string{"hung-disk-leader", "hung-disk-follower", "cut-off-leader"}

// grayFaults leave a node half alive.
var grayFaults = []fault{
	{"hung-disk", true, func(t target) func() { return t.m.disk.Inject(simdisk.Fault{Hang: true}) }},
	{"hung-event-files", true, func(t target) func() { return t.m.disk.Inject(simdisk.Fault{Hang: true, Prefix: "topics"}) }},
	{"frozen", true, silence},
	{"cut-off", true, func(t target) func() { return t.net.Cut(bothWays(t.inbound())...) }},
	{"moved", true, move},
	{"restarted-cut-off", true, func(t target) func() {
		restart := t.m.kill()
		defer restart()
		return t.net.Cut(bothWays(t.inbound())...)
	}},
}

// silence makes a node's address answer nobody.  That is how a frozen machine looks from outside.
func silence(t target) (heal func()) {
	paths := append(t.inbound(), simnet.Path{From: clientHost, To: t.m.ip})
	for _, m := range t.members {
		paths = append(paths, simnet.Path{From: m.uri.Host, To: t.m.ip})
	}
	for _, r := range t.replicas {
		paths = append(paths, simnet.Path{From: r.ip, To: t.m.ip})
	}
	return t.net.Cut(bothWays(paths)...)
}

// move restarts a node at another address, while what it advertises leads to the old one, where nobody answers.
func move(t target) (heal func()) {
	endSilence := silence(t)
	t.m.end((*simnet.Process).Vanish, func() { t.m.movedTo = "127.0.7.1" })()
	return func() {
		endSilence()
		t.m.end((*simnet.Process).Kill, func() { t.m.movedTo = "" })()
	}
}

// TestGrayFailures checks that a node that is half alive is no worse for Go programs than a dead one.
func TestGrayFailures(t *testing.T) {
	var seed uint64
	for _, f := range grayFaults {
		for _, role := range []string{"leader", "follower"} {
			seed++
			name := f.name + "-" + role
			if !*allGray && !slices.Contains(quickGray, name) {
				continue
			}
			inBubble(t, name, func(t *testing.T, dir string) {
				startTestbed(t, newDice(seed), dir, 3).checkGrayFailure(f, role == "leader")
			})
		}
	}
}

// noticeTime is how long a node takes to notice that it cannot serve: the timeout of a request, from the next write on.
const noticeTime = 4 * time.Second

func (w *testbed) checkGrayFailure(f fault, hitsLeader bool) {
	sick := w.machines[slices.IndexFunc(w.machines, func(m *machine) bool { return m.leads() == hitsLeader })]
	// Some clients stay with their first node.
	nodes := slices.Clone(w.config.Nodes)
	i := slices.Index(w.machines, sick)
	nodes[0], nodes[i] = nodes[i], nodes[0]
	w.config.Nodes = nodes

	w.defineReplicated("primary", conductor.ModePrimary)
	w.defineReplicated("active", conductor.ModeActive)
	w.serveGoReplicas("replicas", replica.Options{})
	w.serveGoReplicas("replicas-primary", replica.Options{Primary: true})
	waits := workload.Waits{
		Busy: w.operations("busy"), Idle: w.operations("idle"),
		Twice: regexp.MustCompile(`^(read|write)-(primary|active)/idle$`),
		Pause: time.Second, Threshold: 250 * time.Millisecond, Period: 12 * time.Second,
	}
	if f.name == "frozen" || f.name == "moved" {
		waits.Twice = regexp.MustCompile(`^(read|write)-`)
	}
	if *allGray {
		waits.Period = 25 * time.Second
	}
	var heal func()
	waits.Check(w.t, func() {
		w.log.Info("fault", "name", f.name, "target", sick.name)
		heal = f.inject(target{testbed: w, m: sick})
		injected.Add(1)
		time.Sleep(noticeTime)
		w.eventually("nobody takes over", func(context.Context) error {
			if !slices.ContainsFunc(w.machines, func(m *machine) bool { return m != sick && m.leads() }) {
				return errors.New("no other node leads")
			}
			return nil
		})
	})
	heal()
	w.awaitReady()
}

// operations returns those of the nodes, and a read and a write of each kind of replicated object.
func (w *testbed) operations(id string) map[string]workload.Operation {
	all := w.config.NodeOperations(w.t, id)
	for _, object := range []string{"primary", "active", "replicas", "replicas-primary"} {
		reader, writer := w.groupProxy(object), w.groupProxy(object)
		all["read-"+object+"/"+id] = func(ctx context.Context) error { return reader.Call(ctx, "count", nil) }
		all["write-"+object+"/"+id] = func(ctx context.Context) error { return writer.Call(ctx, "swap", nil, rand.Text(), "") }
	}
	return all
}

func (w *testbed) groupProxy(name string) *failover.Proxy {
	p := failover.New(name, w.namesAt(clientHost), failover.Options{Proxy: w.config.Proxy})
	w.t.Cleanup(func() { p.Close() })
	return p
}

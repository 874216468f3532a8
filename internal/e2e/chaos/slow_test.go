package chaos

import (
	"context"
	"fmt"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/loadtest/link"
)

// delays are the kinds in which connections deliver everything, but late.
var delays = []kind{
	{"connections of nodes to a node are slow", func(t *testing.T, w *world) {
		w.whileImpaired(t, w.nodes[w.node()].Slow(w.upTo(300*time.Millisecond)))
	}},
	{"all connections between nodes are slow", func(t *testing.T, w *world) {
		var heals []func()
		for _, l := range w.nodes {
			heals = append(heals, l.Slow(w.upTo(50*time.Millisecond)))
		}
		w.whileImpaired(t, heals...)
	}},
	{"connections of nodes to a node stall, and deliver late", func(t *testing.T, w *world) { w.stall(t, w.nodes[w.node()]) }},
	{"connections of clients to a node stall, and deliver late", func(t *testing.T, w *world) { w.stall(t, w.clients[w.node()]) }},
}

// slowDisks are the kinds in which disks are slow or hang.  They need the disks of machines.
var slowDisks = []kind{
	{"the disk of a node is slow", func(t *testing.T, w *world) {
		w.whileImpaired(t, w.disks[w.node()].slow(t, w.upTo(500*time.Millisecond)))
	}},
	{"all disks are slow", func(t *testing.T, w *world) {
		var heals []func()
		for _, d := range w.disks {
			heals = append(heals, d.slow(t, w.upTo(100*time.Millisecond)))
		}
		w.whileImpaired(t, heals...)
	}},
	{"the disk of a node hangs", func(t *testing.T, w *world) { w.whileImpaired(t, w.disks[w.node()].impair(t, "hang .")) }},
	{"the event files of a node hang", func(t *testing.T, w *world) { w.whileImpaired(t, w.disks[w.node()].impair(t, "hang topics")) }},
	{"the event files of the leader hang", func(t *testing.T, w *world) {
		w.whileImpaired(t, w.disks[leaderIndex(t, w.Cluster, w.ns, -1)].impair(t, "hang topics"))
	}},
	{"a snapshot is installed on a slow disk", snapshotOnSlowDisk},
}

// upTo returns a random duration of at least a tenth of most.
func (w *world) upTo(most time.Duration) time.Duration {
	return most/10 + time.Duration(w.random.Int64N(int64(most-most/10)))
}

// requestTimeout returns how long nodes wait for each other's answers.
func requestTimeout() time.Duration {
	switch *randomProfile {
	case "wan":
		return 8 * time.Second
	case "default":
		return 3 * time.Second
	}
	return 2 * time.Second
}

// whileImpaired has the cluster go on under faults that are in effect, heals them, and waits until
// all nodes have caught up.
func (w *world) whileImpaired(t *testing.T, heals ...func()) {
	t.Helper()
	w.goesOn(t, 2)
	time.Sleep(w.upTo(2 * time.Second)) // the fault itself
	w.goesOn(t, 3)
	for _, heal := range heals {
		heal()
	}
	w.allServe(t)
}

// stall holds back the connections that a link has now for longer than nodes wait for an answer.
// New connections work meanwhile, so retries overtake the original requests.
func (w *world) stall(t *testing.T, l *link.Proxy) {
	t.Helper()
	late := requestTimeout() + w.upTo(2*time.Second)
	heal := l.Slow(late)
	time.Sleep(w.upTo(500 * time.Millisecond)) // the fault itself: what is sent now arrives late
	heal()
	delivered := time.After(late)
	w.goesOn(t, 5)
	<-delivered
	w.allServe(t)
}

// allServe returns when each node has answered a linearizable read.
func (w *world) allServe(t *testing.T) {
	t.Helper()
	for i, address := range w.Addresses() {
		ns := connect(t, []string{address})
		eventually(t, fmt.Sprintf("node%d to catch up", i+1), func() bool {
			_, err := ns.Nodes(t.Context())
			return err == nil
		})
		ns.Close()
	}
}

// slow delays each fsync until heal is called.
func (d *disk) slow(t *testing.T, delay time.Duration) (heal func()) {
	t.Helper()
	return d.impair(t, "slow "+delay.String())
}

// impair begins a fault of the disk, which lasts until heal is called or the test ends: a process
// that waits for the disk cannot be killed.
func (d *disk) impair(t *testing.T, command string) (heal func()) {
	t.Helper()
	send := func(command string) {
		ctx, cancel := context.WithTimeout(context.Background(), chaosPatience)
		defer cancel()
		_, err := io.WriteString(d.input, command+"\n")
		if err == nil {
			_, err = d.p.Line(ctx, "ok")
		}
		if err != nil {
			t.Errorf("disk: %s: %v", command, err)
		}
	}
	send(command)
	heal = sync.OnceFunc(func() { send("heal") })
	t.Cleanup(heal)
	return heal
}

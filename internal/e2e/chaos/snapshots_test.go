package chaos

import (
	"bytes"
	"context"
	"io"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
)

// snapshotFaults are the kinds that hit a snapshot on its way to a node.
var snapshotFaults = []kind{
	{"a snapshot arrives after its retry", func(t *testing.T, w *world) { w.whileSnapshotHeld(t, 0) }},
	{"a snapshot stalls halfway", func(t *testing.T, w *world) { w.whileSnapshotHeld(t, intoSnapshot) }},
	{"the leader hangs while it sends a snapshot", func(t *testing.T, w *world) {
		node := w.node()
		release := w.catchSnapshot(t, node, intoSnapshot)
		ns := connect(t, slices.Delete(w.Addresses(), node, node+1))
		defer ns.Close()
		leader := leaderIndex(t, w.Cluster, ns, node)
		w.signal(t, leader, syscall.SIGSTOP)
		w.goesOn(t, 5) // which takes the vote of the node, and a snapshot of the next leader
		w.signal(t, leader, syscall.SIGCONT)
		release()
		w.awaitStarted(t, node)
	}},
}

// intoSnapshot is more bytes than a request to install a snapshot has, and fewer than its body.
const intoSnapshot = 1 << 10

// whileSnapshotHeld holds a snapshot back until the node has caught up without it and the cluster
// has moved on.
func (w *world) whileSnapshotHeld(t *testing.T, after int) {
	t.Helper()
	node := w.node()
	release := w.catchSnapshot(t, node, after)
	w.awaitStarted(t, node)
	w.goesOn(t, 20)
	release()
	w.goesOn(t, 20)
	w.allServe(t)
}

// snapshotOnSlowDisk makes the installation, with its several fsyncs, take longer than the leader
// waits.
func snapshotOnSlowDisk(t *testing.T, w *world) {
	node := w.node()
	release := w.catchSnapshot(t, node, 0)
	before := w.snapshots(node)
	heal := w.disks[node].slow(t, requestTimeout()/3)
	release()
	w.await(t, 20*requestTimeout(), "the snapshot on the slow disk", func() bool { return !slices.Equal(w.snapshots(node), before) })
	w.goesOn(t, 5)
	heal()
	w.awaitStarted(t, node)
}

// awaitStarted waits until a node that was launched is ready.  The leader may wait for up to 16
// request timeouts before it sends a large snapshot again.
func (w *world) awaitStarted(t *testing.T, node int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 16*requestTimeout()+chaosPatience)
	defer cancel()
	if err := w.AwaitReady(ctx, node); err != nil {
		t.Fatalf("node%d does not catch up: %v", node+1, err)
	}
}

// await is eventually for what may take longer than chaosPatience.
func (w *world) await(t *testing.T, more time.Duration, what string, isDone func() bool) {
	t.Helper()
	for end := time.Now().Add(chaosPatience + more); !isDone(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("waited %v for %s", chaosPatience+more, what)
		}
	}
}

// snapshots returns the paths of a node's finished snapshots.
func (w *world) snapshots(node int) []string {
	found, _ := filepath.Glob(filepath.Join(w.DataDir(node), "snapshots", "*[0-9]"))
	return found
}

// catchSnapshot restarts a node that needs a snapshot, and returns when the first one is on its way.
// Its first bytes pass, and the rest waits for release.  The node is not ready yet.
func (w *world) catchSnapshot(t *testing.T, node, after int) (release func()) {
	t.Helper()
	if err := w.Kill(node); err != nil {
		t.Fatal(err)
	}
	w.outrun(t, node)
	trap := startTrap(t, w.backends[node], after)
	w.nodes[node].SetBackend(trap.Addr().String())
	defer w.nodes[node].SetBackend(w.backends[node])
	if err := w.Launch(node); err != nil {
		t.Fatal(err)
	}
	w.await(t, chaosPatience, "a snapshot on its way", trap.caught.Load)
	return trap.release
}

// outrun publishes until the other nodes have compacted away entries that a stopped node lacks.
func (w *world) outrun(t *testing.T, node int) {
	t.Helper()
	const (
		topic    = "filler"
		trailing = 36 // MB; more than a node keeps before its snapshot
	)
	c := connectEvents(t, slices.Delete(w.Addresses(), node, node+1)...)
	defer c.Close()
	w.await(t, 0, "a topic", func() bool { return c.CreateTopic(t.Context(), topic, events.TopicOptions{MaxBytes: 1 << 20}) == nil })
	filler := events.NewEvent{Message: make([]byte, 1e6)}
	publish := func() {
		w.await(t, 0, "an event", func() bool { _, err := c.Append(t.Context(), topic, filler); return err == nil })
	}
	for range trailing {
		publish()
	}
	before := [][]string{w.snapshots(0), w.snapshots(1), w.snapshots(2)}
	for other := range w.Size() {
		w.await(t, 4*chaosPatience, "a snapshot of the other nodes", func() bool {
			if other == node || !slices.Equal(w.snapshots(other), before[other]) {
				return true
			}
			publish()
			return false
		})
	}
	w.goesOn(t, 20) // the log is compacted a moment after the snapshot has its name
}

// trap is a TCP relay that holds back the first snapshot that passes, and changes no byte.
type trap struct {
	net.Listener
	backend  string
	after    int // bytes of the snapshot's request that pass
	caught   atomic.Bool
	released chan struct{}
	release  func()
}

// startTrap starts a relay that ends with the test.
func startTrap(t *testing.T, backend string, after int) *trap {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &trap{Listener: l, backend: backend, after: after, released: make(chan struct{})}
	p.release = sync.OnceFunc(func() { close(p.released) })
	ctx, cancel := context.WithCancel(context.Background())
	var relays sync.WaitGroup
	relays.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			from := conn.(*net.TCPConn)
			relays.Go(func() { p.relay(ctx, from) })
		}
	})
	t.Cleanup(func() { l.Close(); cancel(); p.release(); relays.Wait() })
	return p
}

func (p *trap) relay(ctx context.Context, from *net.TCPConn) {
	defer from.Close()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", p.backend)
	if err != nil {
		return
	}
	to := conn.(*net.TCPConn)
	defer to.Close()
	defer context.AfterFunc(ctx, func() { from.Close(); to.Close() })()
	var answers sync.WaitGroup
	defer answers.Wait()
	answers.Go(func() {
		io.Copy(from, to)
		from.CloseWrite()
	})
	defer to.CloseWrite()
	for b := make([]byte, 64<<10); ; {
		n, err := from.Read(b)
		// Raft encodes a request as a map, with the names of its fields.
		if bytes.Contains(b[:n], []byte("SnapshotVersion")) && p.caught.CompareAndSwap(false, true) {
			rest := io.MultiReader(bytes.NewReader(b[:n]), from)
			io.CopyN(to, rest, int64(p.after))
			<-p.released
			io.Copy(to, rest)
			return
		}
		if _, gone := to.Write(b[:n]); err != nil || gone != nil {
			return
		}
	}
}

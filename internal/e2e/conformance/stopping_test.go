//go:build conformance

package conformance

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// A way is how a member loses its role.
type way struct {
	name     string
	servers  serverKind // those that can be stopped in this way
	switches []string
	// stop returns when the member has lost its role.
	stop func(w *testbed, t *testing.T, member int)
}

const (
	packageServers = pythonGroup | pythonReplicated
	// A stock server cannot drain.  In a replicated object the nodes make up for that.
	drainingServers = allServers &^ stockGroup
)

var ways = []way{
	{name: "SIGTERM", servers: drainingServers, switches: []string{"pc.serve"}, stop: (*testbed).terminate},
	{name: "drain", servers: groups | goActive | goPrimary, stop: func(w *testbed, t *testing.T, i int) {
		w.nodes.admin(t, "ns", "drain", w.name, w.uri(i))
	}},
	{name: "failed health check", servers: withHealth | goSerial, stop: func(w *testbed, t *testing.T, i int) {
		w.setHealth(t, i, "fail")
	}},
	{name: "close", servers: packageServers, stop: (*testbed).endServer},
	{name: "cancellation", servers: goServers | packageServers, switches: []string{"asyncio"}, stop: (*testbed).endServer},
}

var _ = rows(stoppingRows()...)

// stoppingRows crosses the ways to stop with the kinds of server, with and without mTLS.  By
// default each pair runs in only one of the two, which alternate as the squares of a chessboard do.
func stoppingRows() (all []row) {
	var plain []row
	for _, how := range ways {
		plain = append(plain, row{name: how.name, servers: how.servers, switches: how.switches, members: 2, run: how.oneMemberStops})
	}
	plain = append(plain,
		row{name: "all at once", servers: drainingServers, switches: []string{"pc.serve"}, members: 2, run: allMembersStop},
		row{name: "overlapping signals", servers: goActive | goPrimary, members: 2, run: stopsOverlap},
		row{name: "the only member", servers: drainingServers, switches: []string{"pc.serve"}, members: 1, run: allMembersStop},
	)
	const everyOther = goGroup | pythonGroup | goActive | pythonReplicated | stockPrimary
	for i, r := range plain {
		r.rule, r.clients, r.name = 3, libraries|stockClient, "stop by "+r.name
		secure := r
		secure.name, secure.mTLS = r.name+" with mTLS", true
		r.fullOnly = everyOther
		if i%2 == 1 {
			r.fullOnly = ^everyOther
		}
		secure.fullOnly = ^r.fullOnly
		all = append(all, r, secure)
	}
	return all
}

// terminate sends SIGTERM twice, as a launcher that forwards the signal and systemd do together.
func (w *testbed) terminate(t *testing.T, i int) {
	m := w.members[i]
	first := m.server
	if m.sidecar != nil {
		first = m.sidecar
	}
	if err := first.Signal(syscall.SIGTERM); err != nil {
		t.Error(err)
	}
	time.Sleep(50 * time.Millisecond)
	w.stop(t, i, syscall.SIGTERM)
	if strings.Contains(first.Tail(), "has joined again") {
		t.Errorf("%s has joined again while it stopped", first.Name)
	}
}

// endServer makes the program of member i close or cancel its server, and live on.
func (w *testbed) endServer(t *testing.T, i int) {
	must(t, w.members[i].server.Signal(syscall.SIGHUP))
	_, err := w.members[i].server.Line(bounded(t), "stopped")
	must(t, err)
}

// backlog is accepted work: a write that runs until release is called, and one-way calls behind it.
type backlog struct {
	member  int // runs the write
	release func()
	write   func() reply
	oneways func() []reply
}

func (w *testbed) buildBacklog(t *testing.T) backlog {
	w.each(t, func(t *testing.T, c *client) { c.do("write", nothing).want(t, succeeded) })
	hang, open := w.gate(t)
	id, write := w.clients[0].begin(generous, "write", hang)
	member := w.awaitStart(t, id)
	oneways := w.sendOneways(func(sent int) bool { return sent < 10 })
	sent := make(chan struct{})
	go func() {
		oneways()
		close(sent)
	}()
	select {
	case <-sent:
	case <-time.After(3 * time.Second): // a sender may have to wait for the write
	}
	return backlog{member: member, release: open, write: write, oneways: oneways}
}

// holdTime is how long the write of a backlog outlasts the start of a stop.  A health check needs a
// second of that to fail.
const holdTime = 2500 * time.Millisecond

// oneMemberStops stops a member that has a backlog, while all clients go on with calls of both kinds.
func (how way) oneMemberStops(t *testing.T, w *testbed) {
	b := w.buildBacklog(t)
	defer time.AfterFunc(holdTime, b.release).Stop()
	var done atomic.Bool
	oneways := w.sendOneways(func(int) bool {
		time.Sleep(50 * time.Millisecond)
		return !done.Load()
	})
	writes := w.underWrites(nothing, func() {
		defer done.Store(true)
		how.stop(w, t, b.member)
		b.write()
		time.Sleep(500 * time.Millisecond) // for calls right after the handover
	})
	w.wantAllOnce(t, slices.Concat(writes, oneways(), b.oneways(), []reply{b.write()}))
}

// allMembersStop stops all members while they have a backlog, and starts the next version.
func allMembersStop(t *testing.T, w *testbed) {
	b := w.buildBacklog(t)
	defer time.AfterFunc(holdTime, b.release).Stop()
	var stops sync.WaitGroup
	for i := range w.members {
		stops.Go(func() { w.terminate(t, i) })
	}
	stops.Wait()
	w.wantNoReplay(t, func() { w.wantAllOnce(t, append(b.oneways(), b.write())) })
}

// stopsOverlap stops the last member after a write, while the first one still saves.
func stopsOverlap(t *testing.T, w *testbed) {
	c := w.clients[0]
	early := c.do("write", nothing)
	must(t, os.WriteFile(filepath.Join(w.dir, "slow-snapshot-0"), nil, 0o600))
	var first sync.WaitGroup
	first.Go(func() { w.terminate(t, 0) })
	time.Sleep(time.Second)
	late := c.do("write", nothing)
	w.terminate(t, 1)
	first.Wait()
	must(t, os.Remove(filepath.Join(w.dir, "slow-snapshot-0")))
	w.wantNoReplay(t, func() { w.wantAllOnce(t, []reply{early, late}) })
}

// wantNoReplay starts the next version after all members have stopped, calls check, and verifies that
// no earlier call has run again.
func (w *testbed) wantNoReplay(t *testing.T, check func()) {
	before := w.journal(t, "start")
	w.start(t, 0, 2)
	check()
	if w.kind == stockActive {
		return // it replays the calls since its last checkpoint, unless an operator has saved one
	}
	after := w.journal(t, "start")
	for id, members := range before {
		if len(after[id]) > len(members) {
			t.Errorf("the next version has run %s again", id)
		}
	}
}

// sendOneways has each client make one-way calls while more says so.  wait returns their replies.
func (w *testbed) sendOneways(more func(sent int) bool) (wait func() []reply) {
	var senders sync.WaitGroup
	sent := make([][]reply, len(w.clients))
	for i, c := range w.clients {
		senders.Go(func() {
			for more(len(sent[i])) {
				sent[i] = append(sent[i], c.do("notify", sleep(5*time.Millisecond)))
			}
		})
	}
	return func() []reply {
		senders.Wait()
		return slices.Concat(sent...)
	}
}

// wantAllOnce checks that all calls have succeeded, and have run once.  It waits for the one-way ones.
func (w *testbed) wantAllOnce(t *testing.T, calls []reply) {
	t.Helper()
	for _, r := range calls {
		r.want(t, succeeded)
	}
	eventually(t, "all calls have run", func() bool {
		ended := w.journal(t, "end")
		return !slices.ContainsFunc(calls, func(r reply) bool { return r.Outcome == succeeded && len(ended[r.ID]) == 0 })
	})
	w.wantOnce(t, calls...)
}

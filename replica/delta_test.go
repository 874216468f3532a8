package replica

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/notify"
)

// Statement returns a large reply that differs for each call.
func (b *bank) Statement() string {
	b.Calls++
	return strings.Repeat("x", statementBytes+b.Calls%100)
}

const statementBytes = 5000

// crew is replicas in primary mode, and their group at a name server.  The first member is chosen.
type crew struct {
	*testbed

	mu      sync.Mutex
	group   failover.Group
	changed notify.Broadcast
}

func newCrew(t *testing.T) *crew { return &crew{testbed: newTestbed(t)} }

func uriOf(host string) python.URI {
	return python.URI{Protocol: "PYRO", Object: "bank", Host: host, Port: 1}
}

// list replaces the members of the group, and gives the replicas the time to notice.
func (c *crew) list(hosts ...string) {
	c.mu.Lock()
	c.group = failover.Group{Version: c.group.Version + 1}
	for _, host := range hosts {
		c.group.Members = append(c.group.Members, failover.Member{URI: uriOf(host), Alive: true})
	}
	c.changed.Wake()
	c.mu.Unlock()
	time.Sleep(5 * time.Second)
}

func (c *crew) groupAfter(ctx context.Context, version uint64) (failover.Group, error) {
	c.mu.Lock()
	changed, isCurrent := c.changed.Channel(), c.group.Version == version
	c.mu.Unlock()
	if isCurrent {
		select {
		case <-changed:
		case <-time.After(2 * time.Second):
		case <-ctx.Done():
			return failover.Group{}, ctx.Err()
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.group, nil
}

func (c *crew) start(host string) *site {
	return c.serve(&bank{}, func(s *state) engine {
		p := newPrimary(s, c.config(c.log))
		p.isChosen = func(context.Context) (bool, error) {
			c.mu.Lock()
			defer c.mu.Unlock()
			return len(c.group.Members) > 0 && c.group.Members[0].URI == uriOf(host), nil
		}
		p.negotiation.groupAfter = c.groupAfter
		p.negotiation.registered <- uriOf(host)
		return p
	})
}

// visit is the only call of a client.
type visit struct {
	number failover.Number
	reply  any
}

func (c *crew) visit(s *site, clients int) (visits []visit) {
	c.t.Helper()
	for range clients {
		number, _ := new(failover.Numbers).Next()
		reply, err := s.numbered(c.t.Context(), number, "statement")
		if err != nil {
			c.t.Fatal(err)
		}
		visits = append(visits, visit{number, reply})
	}
	return visits
}

func (c *crew) wantDeduplicated(s *site, visits []visit) {
	c.t.Helper()
	for i, v := range visits {
		if reply, err := s.numbered(c.t.Context(), v.number, "statement"); reply != v.reply || err != nil {
			c.t.Fatalf("the retry of call %d did not get the first reply: %v", i, err)
		}
	}
	if _, calls := s.accounts(c.t); calls != len(visits) {
		c.t.Errorf("%d calls ran, want %d", calls, len(visits))
	}
}

// lastState returns the last state in the log, which must fit into one event.
func (c *crew) lastState() (state []byte) {
	c.log.set(func(l *fakeLog) {
		for _, e := range l.events {
			if r := newReader(e.data); r.Byte() == kindState {
				_, _, _ = r.Uint(), r.Uint(), r.Uint()
				state = r.Rest()
			}
		}
	})
	return state
}

func (c *crew) wantSmallWrite(when string) {
	c.t.Helper()
	if size := len(c.lastState()); size > 2*statementBytes {
		c.t.Errorf("%s: the last write has %d bytes, want little more than one reply", when, size)
	}
}

// wantWhole checks what a release up to 0.4 needs: all replies in the last state.
func (c *crew) wantWhole(when string, clients int) {
	c.t.Helper()
	if m, err := decodeImage(c.lastState()); err != nil {
		c.t.Errorf("%s: %v", when, err)
	} else if len(m.results.sessions) != clients {
		c.t.Errorf("%s: the last state has %d clients, want %d", when, len(m.results.sessions), clients)
	}
}

func TestWriteShipsOnlyNewReplies(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCrew(t)
		c.marks.bytes = 30 * statementBytes
		a, b := c.start("a"), c.start("b")
		c.list("a", "b")
		visits := c.visit(a, 100)
		c.wantSmallWrite("after 100 clients")
		if n := c.log.count(nil); n > 35 {
			t.Errorf("the log has %d events, so it was not purged", n)
		}
		if _, err := a.call(t.Context(), "deposit", "unsavable", 1); err == nil {
			t.Error("an unsavable call succeeded")
		}
		visits = append(visits, c.visit(a, 1)...)

		a.stop()
		c.list("b", "a") // the dead one cannot answer
		c.wantDeduplicated(b, visits)
		a = c.start("a")
		c.list("b", "a")
		visits = append(visits, c.visit(b, 5)...)
		c.wantSmallWrite("after a failover")

		a.stop()
		b.stop()
		fresh := c.start("c")
		c.list("c")
		c.wantDeduplicated(fresh, visits)
		if n := c.snapshots.count(nil); n > 2 {
			t.Errorf("%d answers are stored, want those of one negotiation", n)
		}
	})
}

func TestEarlierReleaseGetsWholeStates(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCrew(t)
		a := c.start("a")
		c.list("a", "b") // b is of an earlier release, and does not answer
		c.visit(a, 20)
		c.wantWhole("beside an earlier release", 20)

		b := c.start("b")
		c.list("a", "b")
		c.visit(a, 1)
		c.wantSmallWrite("after the upgrade")

		b.stop()
		c.list("a", "b")
		c.wantWhole("after a rollback at the same address, without a call", 21)

		b = c.start("b")
		c.list("a", "b")
		c.visit(a, 1)
		b.stop()
		c.list("a")
		c.wantWhole("after a replica has left", 22)
		c.visit(a, 1)
		c.wantWhole("while its place is vacant", 23)

		time.Sleep(vacancyTimeout)
		c.visit(a, 1)
		c.wantSmallWrite("when nobody has come")
		if err := a.leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.wantWhole("after the last replica has left", 24)
	})
}

func TestIdleSuccessorSavesWholeState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCrew(t)
		a := c.start("a")
		c.start("b")
		c.list("a", "b")
		c.visit(a, 20)
		c.wantSmallWrite("before the crash")
		a.stop()
		c.list("b")
		c.wantWhole("after the crash", 20)
	})
}

// An answer after a heartbeat would end the successor's wait.
func TestNegotiationWaitsForHandover(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCrew(t)
		a := c.start("a")
		c.list("a")
		c.visit(a, 1)
		life, crash := context.WithCancel(t.Context())
		defer crash()
		defer a.engine.(*primary).sendHeartbeats(life)()
		c.start("b")
		c.start("c")
		c.list("b", "c")
		hasAnswers := func() (found bool) {
			c.snapshots.set(func(l *fakeLog) {
				found = slices.ContainsFunc(l.events, func(e event) bool { return bytes.HasPrefix(e.data, answerPrefix) })
			})
			return found
		}
		if hasAnswers() {
			t.Error("a replica has answered during the handover")
		}
		crash()
		time.Sleep(3 * drainHeartbeatTimeout)
		if !hasAnswers() {
			t.Error("no replica has answered after the primary had crashed")
		}
	})
}

// Whatever the primary's cache evicts, its readers arrive at the same bytes.
func TestDeltasEqualWholeStates(t *testing.T) {
	t.Parallel()
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		live := &image{results: newResults()}
		var read latestState
		read.add(live.encode())
		var sequences [8]uint64
		for step := range 200 {
			var replies []reply
			for range random.IntN(4) {
				client := random.IntN(len(sequences))
				sequences[client]++
				c := call{session: [16]byte{byte(client)}, sequence: sequences[client], floor: random.Uint64N(sequences[client] + 1)}
				o := outcome{raised: random.IntN(2) == 0, payload: make([]byte, 1+random.IntN(20))}
				live.time += random.Int64N(sessionIdle / 4)
				live.results.remember(&c, o, live.time)
				replies = append(replies, reply{c.session, c.sequence, c.floor, live.time, o})
			}
			live.sum, live.build, live.object = random.Uint32(), buildID(random.Uint32()), []byte{byte(step)}
			delta := live.encodeDelta(replies)
			read.add(delta)
			if got, err := read.get(); err != nil || !bytes.Equal(got, live.encode()) {
				t.Fatalf("seed %d, step %d: the states differ: %v", seed, step, err)
			}
			empty := &image{results: newResults()}
			if cut := delta[:1+random.IntN(len(delta)-1)]; !errors.Is(empty.applyDelta(cut), errCorrupt) {
				t.Fatalf("seed %d, step %d: %d of %d bytes are accepted", seed, step, len(cut), len(delta))
			}
		}
	}
}

func TestDeltaWithoutWholeState(t *testing.T) {
	t.Parallel()
	m := &image{results: newResults()}
	var read latestState
	read.add(m.encodeDelta(nil))
	if _, err := read.get(); err != errGap {
		t.Errorf("got %v, want %v", err, errGap)
	}
	read.add(m.encode())
	if state, err := read.get(); state == nil || err != nil {
		t.Errorf("after a whole state: got %v, %v", state, err)
	}
}

// In active mode the log has the calls, and replies are only in the rare snapshots.
func TestActiveModeShipsNoReplies(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCrew(t)
		c.visit(c.testbed.start(&bank{}), 100)
		c.log.set(func(l *fakeLog) {
			if size := len(l.events[len(l.events)-1].data); size > 200 {
				t.Errorf("the last write has %d bytes", size)
			}
		})
	})
}

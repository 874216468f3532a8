package replica

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// Statement returns a large reply that differs for each call.
func (b *bank) Statement() string {
	b.Calls++
	return strings.Repeat("x", statementBytes+b.Calls%100)
}

const statementBytes = 5000

// crew is replicas in primary mode, of which the name server has chosen one.
type crew struct {
	*testbed
	chosen atomic.Value // the host of that replica
}

func newCrew(t *testing.T) *crew { return &crew{testbed: newTestbed(t)} }

func (c *crew) choose(host string) { c.chosen.Store(host) }

func (c *crew) start(host string) *site {
	return c.serve(&bank{}, func(s *state) engine {
		p := newPrimary(s, c.config(c.log))
		p.isChosen = func(context.Context) (bool, error) { return c.chosen.Load() == host, nil }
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

func TestWriteShipsOnlyNewReplies(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCrew(t)
		c.marks.bytes = 30 * statementBytes
		a, b := c.start("a"), c.start("b")
		c.choose("a")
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
		c.choose("b")
		c.wantDeduplicated(b, visits)
		a = c.start("a")
		visits = append(visits, c.visit(b, 5)...)
		c.wantSmallWrite("after a failover")

		a.stop()
		b.stop()
		fresh := c.start("c")
		c.choose("c")
		c.wantDeduplicated(fresh, visits)
	})
}

// A successor gets all replies from a log that ends with a delta, and skips the events by which
// replicas of 0.10 say that they read deltas.
func TestHandoverAfterDeltas(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCrew(t)
		answer := append(varint.AppendUint(nil, 0, 3, 0, 7), "PYRO:bank@b:1"...)
		c.snapshots.append(t.Context(), 0, answer)
		a, b := c.start("a"), c.start("b")
		c.choose("a")
		visits := c.visit(a, 20)
		c.snapshots.append(t.Context(), 0, answer)

		c.choose("b")
		began := time.Now()
		c.wantDeduplicated(b, visits)
		if took := time.Since(began); took >= drainHeartbeatTimeout {
			t.Errorf("the takeover took %v, so the holder did not hand over", took)
		}
		visits = append(visits, c.visit(b, 1)...)
		if err := b.leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.wantSmallWrite("after the primary has left")

		c.choose("a")
		c.wantDeduplicated(a, visits)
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

package conductor

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/deltas"
)

// scroll is an object with tables: a text that only grows, unless it is painted over.
type scroll struct {
	daemon    *core.Daemon
	applyTime atomic.Int64 // how long it takes to apply deltas, as a time.Duration

	mu     sync.Mutex
	text   []byte
	broken bool
	deltas deltas.Member

	failingSnapshots int    // how many more requests for a piece of a snapshot fail
	beforePiece      func() // runs without the lock at each such request, unless it is nil
}

func (s *scroll) lock() func() { s.mu.Lock(); return s.mu.Unlock }

func (s *scroll) Add(n int) int {
	defer s.lock()()
	s.text = append(s.text, bytes.Repeat([]byte{'a'}, n)...)
	return len(s.text)
}

// Paint changes the first n bytes, and returns as many.
func (s *scroll) Paint(n int) string {
	defer s.lock()()
	for i := range n {
		s.text[i]++
	}
	return strings.Repeat("x", n)
}

func (s *scroll) Rewrite(n int) { s.Paint(n) }

func (s *scroll) Spoil() { s.Add(1); defer s.lock()(); s.broken = true }

func (s *scroll) PcGetState(ctx context.Context, args ...any) (any, error) {
	asksForPiece := len(args) > 0 && args[0] == "next"
	unlock := s.lock()
	beforePiece := s.beforePiece
	unlock()
	if asksForPiece && beforePiece != nil {
		beforePiece()
	}
	defer s.lock()()
	if asksForPiece && s.failingSnapshots > 0 {
		s.failingSnapshots--
		return nil, python.TypeError.New("no piece")
	}
	return s.deltas.GetState(ctx, args...)
}

func (s *scroll) PcSetState(args ...any) (any, error) {
	if args[0] == "apply" {
		time.Sleep(time.Duration(s.applyTime.Load()))
	}
	defer s.lock()()
	return s.deltas.SetState(args...)
}

func (s *scroll) counts() (length, received, snapshots int) {
	defer s.lock()()
	return len(s.text), s.deltas.Received, s.deltas.Snapshots
}

// scrolls is the object "scroll".
type scrolls struct {
	*tills
	byHost map[string]*scroll
	served sync.WaitGroup
	client *core.Proxy
	admin  *core.Proxy
}

const scrollBytes = 1 << 20

// withScrolls runs f when the object has scrollBytes, and all of its members have these.
func withScrolls(t *testing.T, hosts string, f func(w *scrolls)) {
	inTestbed(t, func(base *testbed) {
		w := &scrolls{tills: &tills{testbed: base}, byHost: map[string]*scroll{}}
		w.client, w.admin = w.proxy("b", "scroll"), w.proxy("b", ObjectID)
		d := Definition{Get: joinedGet, Set: joinedSet, Mode: ModePrimary}
		defer w.served.Wait()
		for host := range strings.FieldsSeq(hosts) {
			w.restart(host)
			defer func() { w.byHost[host].daemon.Close() }()
			d.Members = append(d.Members, "PYRO:scroll@"+host+":1")
		}
		definition, _ := json.Marshal(d)
		w.must("define", nil, "scroll", string(definition))
		w.expect(w.client, scrollBytes, "add", scrollBytes)
		time.Sleep(2 * time.Second)
		f(w)
	})
}

func (w *scrolls) restart(host string) *scroll {
	if old := w.byHost[host]; old != nil {
		old.daemon.Close()
	}
	s := new(scroll)
	s.deltas = deltas.Member{
		PieceBytes: 100 << 10,
		Restore:    func(state []byte) error { s.text, s.broken = bytes.Clone(state), false; return nil },
		Save: func() ([]byte, error) {
			if s.broken {
				return nil, python.TypeError.New("a lambda")
			}
			return bytes.Clone(s.text), nil
		},
	}
	var err error
	if s.daemon, err = core.NewDaemon(w.listen(host), core.DaemonOptions{}); err == nil {
		_, err = s.daemon.Register("scroll", s, expose.Options{})
	}
	if err != nil {
		w.Fatal(err)
	}
	w.served.Go(func() { s.daemon.Serve(context.Background()) })
	w.byHost[host] = s
	return s
}

func (w *scrolls) must(method string, out any, args ...any) {
	w.Helper()
	if err := w.admin.Call(w.Context(), method, out, args...); err != nil {
		w.Fatalf("%s: %v", method, err)
	}
}

func (w *scrolls) logBytes() int { return w.logBytesOf("scroll") }

func (w *testbed) logBytesOf(object string) (n int) {
	for e := range w.nodes["a"].service.eventsOf(w.Context(), object, 0) {
		n += len(e.Data)
	}
	return n
}

func (w *scrolls) received() (n int) {
	for _, s := range w.byHost {
		_, received, _ := s.counts()
		n += received
	}
	return n
}

func (w *scrolls) agree(want int) {
	w.Helper()
	time.Sleep(5 * time.Second)
	for host, s := range w.byHost {
		if got, _, _ := s.counts(); got != want {
			w.Errorf("member %s has %d bytes, want %d", host, got, want)
		}
	}
}

func TestOnlyDeltasTravel(t *testing.T) {
	withScrolls(t, "p q r", func(w *scrolls) {
		logged, received := w.logBytes(), w.received()
		w.expect(w.client, scrollBytes+1, "add", 1)
		w.agree(scrollBytes + 1)
		w.expectError(w.client, "rolled back", "spoil")
		w.expect(w.client, scrollBytes+2, "add", 1)
		w.elect("b")
		w.expect(w.client, scrollBytes+3, "add", 1)
		w.agree(scrollBytes + 3)
		for host, s := range w.byHost {
			s.daemon.Close()
			w.expect(w.client, scrollBytes+4, "add", 1)
			delete(w.byHost, host)
			defer func() { w.byHost[host] = s }()
			break
		}
		w.agree(scrollBytes + 4)
		if logged, received = w.logBytes()-logged, w.received()-received; logged > 2000 || received > scrollBytes/100 {
			t.Errorf("the log has grown by %d bytes and members got %d, want no copy of the state", logged, received)
		}
	})
}

func TestSnapshotsBoundTheLog(t *testing.T) {
	for _, hosts := range []string{"p", "p q"} {
		t.Run(hosts, func(t *testing.T) {
			withScrolls(t, hosts, func(w *scrolls) {
				for i := range 40 {
					// Both the reply and the delta need several records.
					if err := w.client.Call(w.Context(), "paint", nil, maxRecordBytes+1); err != nil {
						t.Fatal(err)
					}
					w.expect(w.client, scrollBytes+i+1, "add", 1)
					time.Sleep(100 * time.Millisecond)
					if i == 20 {
						w.elect("b")
					}
				}
				time.Sleep(time.Second)
				if got := w.logBytes(); got > 2*compactBytes {
					t.Errorf("the log has %d bytes, want at most %d", got, 2*compactBytes)
				}
				for host := range w.byHost {
					w.restart(host)
				}
				w.elect("a")
				w.expect(w.client, scrollBytes+41, "add", 1)
				w.agree(scrollBytes + 41)
				w.must("save", nil, "scroll")
				if got := w.logBytes(); got > scrollBytes+scrollBytes/10 {
					t.Errorf("after a save the log has %d bytes, want about %d", got, scrollBytes)
				}
			})
		})
	}
}

// A deployment interrupts a snapshot or two, which the leader takes again by itself.
func TestOnlyLastingFailuresOfSnapshotsAreTrouble(t *testing.T) {
	for failures, wantLastError := range map[int]bool{2: false, 100: true} {
		t.Run(fmt.Sprint(failures), func(t *testing.T) {
			withScrolls(t, "p", func(w *scrolls) {
				member := w.byHost["p"]
				unlock := member.lock()
				member.failingSnapshots = failures
				unlock()
				sawLastError := false
				for range 100 {
					if err := w.client.Call(w.Context(), "rewrite", nil, scrollBytes/4); err != nil {
						t.Fatal(err)
					}
					var status string
					w.must("status", &status, "scroll")
					sawLastError = sawLastError || strings.Contains(status, "no snapshot")
					time.Sleep(300 * time.Millisecond)
				}
				defer member.lock()()
				if member.failingSnapshots > failures-2 || sawLastError != wantLastError {
					t.Errorf("%d snapshots have failed, and the status has trouble: %t", failures-member.failingSnapshots, sawLastError)
				}
			})
		})
	}
}

func TestSnapshotKeepsUpWithLargeDeltas(t *testing.T) {
	withScrolls(t, "p q", func(w *scrolls) {
		w.expect(w.client, 3*scrollBytes, "add", 2*scrollBytes)
		w.appendTime.Store(int64(10 * time.Millisecond))
		defer w.appendTime.Store(0)
		peak := 0
		for range 40 {
			if err := w.client.Call(w.Context(), "rewrite", nil, scrollBytes); err != nil {
				t.Fatal(err)
			}
			peak = max(peak, w.logBytes())
		}
		// Two snapshots, the deltas between them, and those until a standby has followed.
		if want := 32 * scrollBytes; peak > want {
			t.Errorf("the log had %d bytes, want at most %d", peak, want)
		}
	})
}

func TestLargeReplyOfADeltaOutlivesItsLeader(t *testing.T) {
	withScrolls(t, "p", func(w *scrolls) {
		key := append(bytes.Repeat([]byte{7}, 16), 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 1)
		for _, leader := range []string{"a", "b"} {
			w.elect(leader)
			var reply string
			if err := w.client.Call(core.WithAnnotation(w.Context(), "PCSQ", key), "paint", &reply, scrollBytes); err != nil || len(reply) != scrollBytes {
				t.Fatalf("got %d bytes, %v", len(reply), err)
			}
		}
		defer w.byHost["p"].lock()()
		if got := w.byHost["p"].text[0]; got != 'b' {
			t.Errorf("the text begins with %c, want b: the call must run once", got)
		}
	})
}

func TestMarkOfAnotherHistoryIsNotInTheChain(t *testing.T) {
	withScrolls(t, "p", func(w *scrolls) {
		var marks []mark
		p := w.nodes["a"].service.supervisors["scroll"].engineNow().(*primary)
		var c *chain
		for i := range 3 {
			w.expect(w.client, scrollBytes+i+1, "add", 1)
			p.mu.Lock()
			c = p.history.chain()
			p.mu.Unlock()
			marks = append(marks, c.head)
		}
		for _, m := range append(marks, c.base) {
			for _, other := range []mark{m, {m.id + 1, m.number}, {m.id, m.number + 1}, {}} {
				if got, err := p.chainHas(w.Context(), "scroll", c, other); err != nil || got != (other == m) {
					t.Errorf("mark %v beside %v: got %v, %v", other, m, got, err)
				}
			}
		}
	})
}

type statePartReply struct {
	Part   []byte `pyro:"part"`
	Cursor []byte `pyro:"cursor"`
}

func TestStateInParts(t *testing.T) {
	withScrolls(t, "p q", func(w *scrolls) {
		w.expect(w.client, scrollBytes+1, "add", 1)
		w.expectError(w.admin, "can only be read in parts", "state", "scroll")
		var first statePartReply
		w.must("state", &first, "scroll", true)
		var parts [][]byte
		for next := first; len(next.Cursor) > 0; parts = append(parts, next.Part) {
			cursor := next.Cursor
			next = statePartReply{}
			w.must("read_part", &next, "scroll", cursor)
		}
		w.expect(w.client, scrollBytes+2, "add", 1)
		w.must("save", nil, "scroll")
		if err := w.admin.Call(w.Context(), "read_part", nil, "scroll", first.Cursor); !errors.Is(err, python.KeyError) {
			t.Errorf("a cursor in a purged chain: got %v, want a KeyError", err)
		}

		upload := func(parts ...[]byte) (id any) {
			for _, part := range parts {
				var next []byte
				w.must("write_part", &next, "scroll", part, id)
				id = next
			}
			return id
		}
		w.expectError(w.admin, "scroll is unchanged", "load_parts", "scroll", upload([]byte("no state")))
		id := upload(parts...)
		w.expect(w.client, scrollBytes+3, "add", 1) // a delta between the upload and the load
		w.must("load_parts", nil, "scroll", id)
		w.expect(w.client, scrollBytes+2, "add", 1)
		w.elect("b")
		w.restart("q")
		w.expect(w.client, scrollBytes+3, "add", 1)

		w.expectError(w.admin, "only primary mode", "define", "scroll", `{"mode": "active"}`)
		w.agree(scrollBytes + 3)
		w.expect(w.client, scrollBytes+4, "add", 1)
		w.must("end", nil, "scroll")
		w.agree(scrollBytes + 4)
	})
}

func TestChainRecordsRoundTrip(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	n := func() uint64 { return random.Uint64() >> (1 + random.IntN(63)) }
	for range 200 {
		c := chain{span{n(), n(), n()}, mark{n(), n()}, mark{n(), n()}, int(n()), int(n())}
		b := c.encode()
		if got, err := parseChain(b); err != nil || *got != c {
			t.Fatalf("got %+v, %v, want %+v", got, err, c)
		}
		if _, err := parseChain(b[:random.IntN(len(b))]); err == nil {
			t.Fatalf("a prefix of %x: got no error", b)
		}
		r := deltaRecord{n(), n(), fmt.Append(nil, n()), fmt.Append(nil, n())}
		if got, ok, err := parseDelta(r.encode()); !ok || err != nil || fmt.Sprint(got) != fmt.Sprint(r) {
			t.Fatalf("got %+v, %v, %v, want %+v", got, ok, err, r)
		}
	}
}

package replycache

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func newStore(t testing.TB, opts Options) *Store {
	t.Helper()
	store, err := NewStore(opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(store.Close)
	return store
}

// open returns a session of a new store that has no directory.
func open(t *testing.T, opts Options) *Session {
	t.Helper()
	return reopen(t, newStore(t, opts))
}

func reopen(t *testing.T, store *Store) *Session {
	t.Helper()
	s, err := store.Open(time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func begin(t *testing.T, s *Session, call uint64) Call {
	t.Helper()
	c, err := s.Begin(call)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func wantState(t *testing.T, s *Store, id ID, want State) {
	t.Helper()
	if got := s.Ask(id); got.State != want {
		t.Errorf("call %d: state %q, want %q", id.Call, got.State, want)
	}
}

func TestAskWhileACallGoesOn(t *testing.T) {
	t.Parallel()
	s := open(t, Options{})
	id := ID{s.Token, CallAt(3, 1)}
	c := begin(t, s, id.Call)
	wantState(t, s.store, id, Running)
	c.Answer([]byte("a"), []byte("bc"), nil)
	if got := s.store.Ask(id); got.State != Answered || string(got.Data) != "abc" {
		t.Errorf("got %+v, want abc", got)
	}
	begin(t, s, CallAt(3, 2))
	wantState(t, s.store, id, Forgotten)
}

// TestGivenUp is about a call that comes after the client was told that it never runs.
func TestGivenUp(t *testing.T) {
	t.Parallel()
	s := open(t, Options{})
	for _, slot := range []uint16{0, 15, 16, 100, MaxSlots - 1} {
		id := ID{s.Token, CallAt(slot, 7)}
		wantState(t, s.store, id, NeverRuns)
		if _, err := s.Begin(id.Call); err != ErrGivenUp {
			t.Errorf("slot %d: got %v, want ErrGivenUp", slot, err)
		}
		begin(t, s, CallAt(slot, 8))
	}
}

func TestRepeated(t *testing.T) {
	t.Parallel()
	s := open(t, Options{})
	c := begin(t, s, CallAt(0, 1))
	for _, call := range []uint64{CallAt(0, 1), CallAt(0, 2)} { // the second one before the answer of the first
		if _, err := s.Begin(call); err != ErrGivenUp {
			t.Errorf("call %d: got %v, want ErrGivenUp", call, err)
		}
	}
	c.Answer(nil, nil, nil)
	if _, err := s.Begin(CallAt(0, 1)); err != ErrGivenUp {
		t.Errorf("got %v, want ErrGivenUp", err)
	}
}

func TestBadCalls(t *testing.T) {
	t.Parallel()
	s := open(t, Options{})
	for _, call := range []uint64{0, CallAt(MaxSlots, 1), 1<<64 - 1} {
		if _, err := s.Begin(call); err == nil {
			t.Errorf("call %#x begins", call)
		}
		wantState(t, s.store, ID{s.Token, call}, NeverRuns)
	}
}

// TestRace has a client ask while its call comes in: it must not run if the client is told that it
// never does.
func TestRace(t *testing.T) {
	t.Parallel()
	s := open(t, Options{})
	for n := range uint64(20_000) {
		call := CallAt(uint16(n%40), n+1)
		var asked Answer
		var wg sync.WaitGroup
		wg.Go(func() { asked = s.store.Ask(ID{s.Token, call}) })
		c, err := s.Begin(call)
		if err == nil {
			c.Answer([]byte{1}, nil, nil)
		}
		wg.Wait()
		if ran := err == nil; ran != (asked.State != NeverRuns) {
			t.Fatalf("call %d: ran %v, but the client was told %q", n, ran, asked.State)
		}
	}
}

func TestAnswersOfAnySize(t *testing.T) {
	t.Parallel()
	s := open(t, Options{MaxBytes: 1 << 20})
	kept := make(map[uint16][]byte)
	for n := range uint64(2000) {
		slot := uint16(rand.N(8))
		b := bytes.Repeat([]byte{byte(n)}, rand.N(1<<rand.N(17)))
		cut := rand.N(len(b) + 1)
		begin(t, s, CallAt(slot, n+1)).Answer(b[:cut/2], b[cut/2:cut], b[cut:])
		if got := s.store.Ask(ID{s.Token, CallAt(slot, n+1)}); got.State == Answered {
			kept[slot] = b
		} else if got.State != Lost {
			t.Fatalf("%d bytes: got %+v", len(b), got.State)
		} else {
			delete(kept, slot)
		}
		if b := kept[slot]; b != nil {
			if got := s.store.Ask(ID{s.Token, CallAt(slot, n+1)}); !bytes.Equal(got.Data, b) {
				t.Fatalf("got %d bytes, want %d", len(got.Data), len(b))
			}
		}
	}
	if len(kept) < 4 {
		t.Errorf("only %d answers were kept", len(kept))
	}
}

func TestFull(t *testing.T) {
	t.Parallel()
	s := open(t, Options{MaxBytes: 1 << 20})
	begin(t, s, CallAt(0, 1)).Answer(make([]byte, 900<<10), nil, nil) // takes all, as blocks are powers of two
	wantState(t, s.store, ID{s.Token, CallAt(0, 1)}, Lost)            // the records have a page
	begin(t, s, CallAt(0, 2)).Answer(make([]byte, 500<<10), nil, nil)
	wantState(t, s.store, ID{s.Token, CallAt(0, 2)}, Answered)
	for slot := uint16(16); ; slot *= 2 {
		if slot >= MaxSlots {
			t.Fatal("there is room for all slots")
		}
		if _, err := s.Begin(CallAt(slot, 1)); err == errOutgrown {
			return
		}
	}
}

func TestSessionsEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		store := newStore(t, Options{MaxBytes: 1 << 20})
		for range 100 { // together they need more than there is
			var ids []ID
			for range 5 {
				s := reopen(t, store)
				id := ID{s.Token, CallAt(20, 1)}
				begin(t, s, id.Call).Answer(make([]byte, 100_000), nil, nil)
				s.End()
				wantState(t, store, id, Answered)
				ids = append(ids, id)
			}
			time.Sleep(time.Minute + time.Second)
			store.Sweep()
			for _, id := range ids {
				wantState(t, store, id, Forgotten)
			}
		}
	})
}

func TestTooManySessions(t *testing.T) {
	t.Parallel()
	store := newStore(t, Options{})
	for i := range maxSessions {
		if _, err := store.Open(time.Minute); err != nil {
			t.Fatalf("session %d: %v", i, err)
		}
	}
	if _, err := store.Open(time.Minute); err != ErrFull {
		t.Errorf("got %v, want ErrFull", err)
	}
}

func TestIDs(t *testing.T) {
	t.Parallel()
	s := open(t, Options{})
	id := ID{s.Token, CallAt(5, 1<<40)}
	if got, err := ParseID(id.String()); err != nil || got != id {
		t.Errorf("got %v and %v, want %v", got, err, id)
	}
	for _, text := range []string{"", "x", id.String()[1:], id.String() + "A", "_" + id.String()[1:]} {
		if _, err := ParseID(text); err == nil {
			t.Errorf("%q is taken for an id", text)
		}
	}
}

// TestPages compares the blocks that are given out with each other.
func TestPages(t *testing.T) {
	t.Parallel()
	const all = 1000
	p := newPages(all)
	type block struct{ page, n uint32 }
	var taken []block
	used := make([]bool, all+1)
	mark := func(b block, is bool) {
		for i := b.page; i < b.page+b.n; i++ {
			if i < 1 || i > all || used[i] == is {
				t.Fatal(fmt.Errorf("page %d of block %v", i, b))
			}
			used[i] = is
		}
	}
	for range 20_000 {
		if n := uint32(1) << rand.N(9); rand.N(2) == 0 {
			if page := p.take(n); page != 0 {
				taken = append(taken, block{page, n})
				mark(block{page, n}, true)
			}
		} else if len(taken) > 0 {
			i := rand.N(len(taken))
			b := taken[i]
			taken[i] = taken[len(taken)-1]
			taken = taken[:len(taken)-1]
			mark(b, false)
			p.give(b.page, b.n)
		}
	}
	for _, b := range taken {
		p.give(b.page, b.n)
	}
	if page := p.take(512); page == 0 {
		t.Error("the largest block is gone")
	}
}

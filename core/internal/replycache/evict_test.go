package replycache

import (
	"bytes"
	"context"
	"math/rand/v2"
	"sync"
	"testing"
)

var smallTable = Options{MaxBytes: minBytes}

// answer makes a call with a reply of that size.
func answer(t *testing.T, s *Session, call uint64, size int) ID {
	t.Helper()
	begin(t, s, call).Answer(make([]byte, size), nil, nil)
	return ID{s.Token, call}
}

func TestOldestRepliesAreEvicted(t *testing.T) {
	t.Parallel()
	s := open(t, smallTable)
	small := answer(t, s, CallAt(0, 1), 10)
	oldest := answer(t, s, CallAt(1, 1), 2000)
	begin(t, s, CallAt(2, 1))
	for slot := uint16(3); slot < 500; slot++ {
		wantState(t, s.store, answer(t, s, CallAt(slot, 1), 2000), Answered)
	}
	wantState(t, s.store, answer(t, reopen(t, s.store), CallAt(0, 1), 2000), Answered)
	wantState(t, s.store, small, Answered)
	wantState(t, s.store, ID{s.Token, CallAt(2, 1)}, Running)
	wantState(t, s.store, oldest, Forgotten)
	if _, err := s.Begin(oldest.Call); err != ErrGivenUp {
		t.Errorf("the call with the evicted reply comes again: got %v, want ErrGivenUp", err)
	}
	wantState(t, s.store, answer(t, s, CallAt(1, 2), 2000), Answered)
}

func TestHugeReplyDoesNotEmptyTheTable(t *testing.T) {
	t.Parallel()
	s := open(t, smallTable)
	earlier := answer(t, s, CallAt(0, 1), 100_000)
	wantState(t, s.store, answer(t, s, CallAt(1, 1), minBytes), Lost)
	wantState(t, s.store, earlier, Answered)
}

func TestEndedSessionsAreEvicted(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string]Options{"for pages": smallTable, "for entries": {MaxBytes: 2 * maxSessions * pageBytes}} {
		t.Run(name, func(t *testing.T) {
			store := newStore(t, opts)
			connected := answer(t, reopen(t, store), CallAt(0, 1), 10)
			var departed []ID
			for range maxSessions + 10 {
				s := reopen(t, store)
				departed = append(departed, answer(t, s, CallAt(0, 1), 10))
				s.End()
			}
			wantState(t, store, connected, Answered)
			wantState(t, store, departed[0], Forgotten)
			wantState(t, store, departed[len(departed)-100], Answered)
		})
	}
}

// Clients of release 0.7 take a new slot after each timeout, so records alone can fill a table.
func TestLargestIdleSessionIsEvicted(t *testing.T) {
	t.Parallel()
	busy := open(t, smallTable)
	store := busy.store
	begin(t, busy, CallAt(2048, 1)) // its block has half of the pages
	idle := reopen(t, store)
	old := answer(t, idle, CallAt(1024, 1), 10) // and this one a quarter
	for range 100 {
		answer(t, reopen(t, store), CallAt(0, 1), 10)
	}
	wantState(t, store, ID{busy.Token, CallAt(2048, 1)}, Running)
	wantState(t, store, old, Forgotten)
	if _, err := idle.Begin(old.Call); err != errOutgrown {
		t.Errorf("a call in the evicted session: got %v, want %v", err, errOutgrown)
	}
	idle.Confirm()
	idle.End()
	if a, b := reopen(t, store), reopen(t, store); a.entry == b.entry {
		t.Error("the entry of the evicted session was freed twice")
	}
}

// TestEvictionAmidCalls has sessions evict each other's replies while they call and ask.
func TestEvictionAmidCalls(t *testing.T) {
	t.Parallel()
	store := newStore(t, smallTable)
	var clients sync.WaitGroup
	for client := range byte(8) {
		s := reopen(t, store)
		clients.Go(func() {
			var calls [firstSlots]uint64
			var replies [firstSlots][]byte
			for n := range uint64(2000) {
				slot := uint16(rand.N(firstSlots))
				if calls[slot] != 0 {
					a := store.Ask(ID{s.Token, calls[slot]})
					isOwn := a.State == Answered && bytes.Equal(a.Data, replies[slot])
					if !isOwn && a.State != Forgotten && a.State != Lost {
						t.Errorf("got %q with %d bytes, want the call's own reply or none", a.State, len(a.Data))
						return
					}
				}
				calls[slot] = CallAt(slot, n+1)
				replies[slot] = bytes.Repeat([]byte{client, byte(n)}, 1<<rand.N(16))
				c, err := s.Begin(calls[slot])
				if err != nil {
					t.Error(err)
					return
				}
				c.Answer(replies[slot], nil, nil)
			}
		})
	}
	clients.Wait()
}

// The outcome table of the object decides about a call whose reply was evicted.
func TestEvictedReplyWithOutcomeTable(t *testing.T) {
	t.Parallel()
	s := open(t, smallTable)
	s.Noted = true
	for slot := range uint16(firstSlots) {
		answer(t, s, CallAt(slot, 1), 100_000)
	}
	for hasRow, want := range map[bool]State{true: Answered, false: NeverRuns} {
		outcome := func(context.Context, string) (any, bool, error) { return nil, hasRow, nil }
		if got, err := s.store.Resolve(t.Context(), s.Name(CallAt(0, 1)), outcome); err != nil || got.State != want {
			t.Errorf("with a row %t: got %q, %v, want %q", hasRow, got.State, err, want)
		}
	}
}

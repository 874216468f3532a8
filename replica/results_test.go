package replica

import (
	"log/slog"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

func numbered(session byte, sequence, floor uint64) *call {
	return &call{session: [16]byte{session}, sequence: sequence, floor: floor}
}

// check compares what r knows of calls: their results, "-" for one that did not run, and "gone".
func (r *results) check(t *testing.T, what string, session byte, want ...string) {
	t.Helper()
	for i, want := range want {
		got := "-"
		if o, known := r.lookup([16]byte{session}, uint64(i)+1); o != nil {
			got = string(o.payload[:min(1, len(o.payload))])
		} else if known {
			got = "gone"
		}
		if got != want {
			t.Errorf("%s: call %d of session %d: got %q, want %q", what, i+1, session, got, want)
		}
	}
}

func TestResults(t *testing.T) {
	t.Parallel()
	r := newResults()
	for i, payload := range []string{"a", "b", "c"} {
		r.remember(numbered(1, uint64(3-i), 1), outcome{payload: []byte(payload)}, 0) // out of order
	}
	r.check(t, "three calls", 1, "c", "b", "a", "-")
	r.remember(numbered(1, 5, 3), outcome{payload: []byte("e")}, 0)
	r.check(t, "floor 3", 1, "gone", "gone", "a", "-", "e")
	r.check(t, "another session", 2, "-")

	again := readResults(newReader(r.append(nil)))
	again.check(t, "from a snapshot", 1, "gone", "gone", "a", "-", "e")
	if again.bytes != r.bytes || r.bytes != 2 {
		t.Errorf("got %d and %d bytes, want 2", r.bytes, again.bytes)
	}

	r.remember(numbered(2, 1, 1), outcome{}, sessionIdle)
	r.check(t, "after an hour", 1, "-")
}

// Results are bounded.  Those that were used least recently go, and their calls do not run again.
func TestResultsAreBounded(t *testing.T) {
	t.Parallel()
	r := newResults()
	large := func(first byte) outcome {
		return outcome{payload: append([]byte{first}, make([]byte, maxResultBytes/4-1)...)}
	}
	r.remember(numbered(1, 1, 1), large('a'), 0)
	r.remember(numbered(2, 1, 1), large('b'), 0)
	r.remember(numbered(1, 2, 1), large('c'), 0)
	r.remember(numbered(2, 2, 1), large('d'), 0)
	r.remember(numbered(3, 1, 1), large('e'), int64(time.Second))
	r.check(t, "five, with room for four", 1, "gone", "c")
	r.check(t, "five, with room for four", 2, "b", "d")
	r.remember(numbered(3, 2, 1), large('f'), 0)
	r.remember(numbered(3, 3, 1), large('g'), 0)
	r.check(t, "seven", 1, "gone", "gone")
	r.check(t, "seven", 2, "gone", "d")
	r.remember(numbered(3, 4, 1), outcome{payload: make([]byte, 2*maxResultBytes)}, 0)
	r.check(t, "one that is too large itself", 3, "gone", "gone", "gone", "\x00")
	r.remember(numbered(1, 3, 1), outcome{payload: []byte("h")}, 0)
	r.check(t, "after it", 3, "gone", "gone", "gone", "gone")
	r.check(t, "after it", 1, "gone", "gone", "h")
	if r.bytes != 1 {
		t.Errorf("got %d bytes, want 1", r.bytes)
	}
}

func TestSessionsAreBounded(t *testing.T) {
	t.Parallel()
	r := newResults()
	for i := range maxSessions + 10 {
		c := call{sequence: 1, floor: 1}
		copy(c.session[:], varint.AppendUint(nil, uint64(i)))
		r.remember(&c, outcome{payload: []byte("x")}, 0)
	}
	if len(r.sessions) != maxSessions || r.order.Len() != maxSessions || r.bytes != maxSessions {
		t.Errorf("got %d sessions with %d bytes, want %d", len(r.sessions), r.bytes, maxSessions)
	}
}

// What is not a replica's is an error, and no panic.
func FuzzState(f *testing.F) {
	logger := slog.New(slog.DiscardHandler)
	s := newState(&bank{}, nil, logger)
	s.results.remember(numbered(1, 1, 1), outcome{payload: []byte("a")}, 5)
	_, all, err := s.snapshot()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(all)
	f.Add((&callsHead{}).append(nil))
	f.Add(appendMark(3))
	f.Fuzz(func(t *testing.T, data []byte) {
		s := newState(&bank{}, nil, logger)
		if err := s.restore(data); err == nil {
			if _, again, err := s.snapshot(); err != nil || len(again) == 0 {
				t.Errorf("a state that was restored has no snapshot: %v", err)
			}
		}
		r := newReader(data)
		for r.Take(1) != nil && r.More() {
			new(call).read(r)
		}
		if r.Err() != nil && r.More() {
			t.Error("there is something left after an error")
		}
	})
}

package ballot

import (
	"testing"

	"github.com/hashicorp/raft"
)

// counting counts the writes, each of which waits for the disk.
type counting struct {
	raft.StableStore
	writes int
}

func (c *counting) Set(k, v []byte) error {
	c.writes++
	return c.StableStore.Set(k, v)
}

func (c *counting) SetUint64(k []byte, v uint64) error {
	c.writes++
	return c.StableStore.SetUint64(k, v)
}

// A vote is one write, and is there after a restart.  So is the vote of an earlier version.
func TestStore(t *testing.T) {
	t.Parallel()
	disk := &counting{StableStore: raft.NewInmemStore()}
	vote := func(s raft.StableStore, term uint64, candidate string) {
		t.Helper()
		if err := s.SetUint64([]byte(voteTerm), term); err != nil {
			t.Fatal(err)
		}
		if err := s.Set([]byte(voteCandidate), []byte(candidate)); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(when string, term uint64, candidate string) {
		t.Helper()
		restarted := New(disk)
		gotTerm, _ := restarted.GetUint64([]byte(voteTerm))
		got, _ := restarted.Get([]byte(voteCandidate))
		if gotTerm != term || string(got) != candidate {
			t.Errorf("%s: got a vote for %q in term %d, want %q in %d", when, got, gotTerm, candidate, term)
		}
	}
	expect("before any vote", 0, "")
	vote(disk, 6, "a")
	expect("the vote of an earlier version", 6, "a")
	s := New(disk)
	before := disk.writes
	vote(s, 7, "b")
	if got := disk.writes - before; got != 1 {
		t.Errorf("a vote took %d writes, want 1", got)
	}
	expect("a vote", 7, "b")
	if err := s.SetUint64([]byte(voteTerm), 8); err != nil {
		t.Fatal(err)
	}
	expect("a crash in the midst of the next vote", 7, "b")
	if err := s.SetUint64([]byte("CurrentTerm"), 9); err != nil {
		t.Fatal(err)
	}
	if term, err := s.GetUint64([]byte("CurrentTerm")); term != 9 || err != nil {
		t.Errorf("another value: got %d, %v, want 9", term, err)
	}
}

// During the term stays what it is.  To set it again costs no write.
func TestDuring(t *testing.T) {
	t.Parallel()
	disk := &counting{StableStore: raft.NewInmemStore()}
	s := New(disk)
	set := func(term uint64) {
		t.Helper()
		if err := s.SetUint64([]byte(currentTerm), term); err != nil {
			t.Fatal(err)
		}
	}
	set(5)
	if s = New(disk); s.During(4, func() { t.Error("runs in another term") }) {
		t.Error("term 4: got true, want false in term 5")
	}
	later := make(chan bool)
	if !s.During(5, func() {
		go func() { defer close(later); set(6) }()
		set(5)
		if got, err := disk.GetUint64([]byte(currentTerm)); got != 5 || err != nil {
			t.Errorf("during term 5: got %d, %v", got, err)
		}
	}) {
		t.Error("term 5: got false, want true")
	}
	<-later
	if got, err := disk.GetUint64([]byte(currentTerm)); got != 6 || err != nil || disk.writes != 2 {
		t.Errorf("afterwards: got term %d, %v after %d writes, want 6 after 2", got, err, disk.writes)
	}
}

// A reserved term costs no further write when raft gets there, and the term on the disk never
// falls.
func TestReserve(t *testing.T) {
	t.Parallel()
	disk := &counting{StableStore: raft.NewInmemStore()}
	s := New(disk)
	set := func(term uint64) error { return s.SetUint64([]byte(currentTerm), term) }
	for _, step := range []struct {
		do            func(uint64) error
		term          uint64
		raft, written uint64
		writes        int
	}{
		{set, 3, 3, 3, 1}, {s.Reserve, 4, 3, 4, 2}, {set, 3, 3, 4, 2}, {set, 4, 4, 4, 2},
		{set, 6, 6, 6, 3}, {s.Reserve, 5, 6, 6, 3},
	} {
		if err := step.do(step.term); err != nil {
			t.Fatal(err)
		}
		written, _ := disk.GetUint64([]byte(currentTerm))
		if written != step.written || disk.writes != step.writes || !s.During(step.raft, func() {}) {
			t.Errorf("%+v: got term %d on the disk after %d writes, and %d for raft", step, written, disk.writes, s.current.Load())
		}
	}
}

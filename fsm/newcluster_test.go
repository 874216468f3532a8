package fsm

import (
	"errors"
	"testing"
	"time"
)

func TestForNewCluster(t *testing.T) {
	t.Parallel()
	old := smallState(t)
	v := old.View()
	for _, tt := range []struct {
		since time.Duration
		want  uint64 // by how much the revision rises
	}{
		{time.Hour, 360_000_000},
		{time.Millisecond, leastRise},
		{-time.Hour, leastRise}, // the clock of this machine is behind
	} {
		next := v.ForNewCluster("d", v.Time()+int64(tt.since))
		if got := next.Revision() - v.Revision(); got != tt.want || next.ClusterID() != "d" {
			t.Errorf("%v later: cluster %s, revision rises by %d, want %d", tt.since, next.ClusterID(), got, tt.want)
		}
	}

	// What the old cluster refused, and what it did, stays so.
	s := restore(t, persist(t, v.WithoutEvents().ForNewCluster("d", v.Time())))
	repeated := Command{Kind: KindRegister, Name: "e", URI: "other", Session: "s", Sequence: 2}
	if r := apply(t, s, repeated)[0]; r.Revision > v.Revision() {
		t.Errorf("a repeated command ran again: %+v", r)
	}
	// The lock that somebody held is still held, and those who go on from an old revision must read anew.
	if _, held := s.View().Lock("x"); !held {
		t.Error("the lock is free")
	}
	if _, err := s.View().Since(v.Revision()); !errors.Is(err, ErrForgotten) {
		t.Errorf("changes since the backup: got %v, want %v", err, ErrForgotten)
	}
	locked := Command{Kind: KindLock, Name: "x", Lease: Lease{ID: "l"}, URI: "w"}
	if r := apply(t, s, locked)[0]; r.Code != OK {
		t.Errorf("lock by the lease that had it: got %+v", r)
	}
	// A new node may have the name and the id of an old one.
	started := Command{Kind: KindStartNode, Node: Node{ID: "n"}, Incarnations: []uint64{9}}
	named := Command{Kind: KindPutNamedNode, Node: Node{ID: "x", Name: "m"}}
	for _, r := range apply(t, s, started, named) {
		if r.Code != OK {
			t.Errorf("a new node: got %+v", r)
		}
	}
	if v.ClusterID() != "c" || len(v.Nodes()) != 1 {
		t.Errorf("the old state changed: %s", dump(v))
	}
}

// The time of a backup may be wrong by any amount.  Revisions are not used again all the same.
func TestForNewClusterAfterWrongClock(t *testing.T) {
	t.Parallel()
	saved := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	const perHour = uint64(time.Hour / commandTime)
	for _, ahead := range []time.Duration{0, time.Hour, 365 * 24 * time.Hour} {
		s := New()
		apply(t, s, Command{Kind: KindNoop, Time: saved.Add(ahead).UnixNano()})
		backup := s.View()
		first := backup.ForNewCluster("d", saved.Add(time.Hour).UnixNano()).Revision()
		second := backup.ForNewCluster("e", saved.Add(2*time.Hour).UnixNano()).Revision()
		if first < backup.Revision()+perHour || second < first+perHour {
			t.Errorf("clock ahead by %v: revision %d is %d after an hour and %d after two, want steps of at least %d",
				ahead, backup.Revision(), first, second, perHour)
		}
	}
}

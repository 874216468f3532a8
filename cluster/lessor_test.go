package cluster

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// stateOnly applies commands to a state without a cluster.
type stateOnly struct {
	*fsm.State
	refuses bool
}

func (s *stateOnly) apply(_ context.Context, c fsm.Command) (fsm.Result, error) {
	if s.refuses {
		return fsm.Result{}, errors.New("refused")
	}
	entry, err := fsm.EncodeEntry([]fsm.Command{c})
	if err != nil {
		return fsm.Result{}, err
	}
	results, err := s.Apply(s.View().Index()+1, entry)
	if err != nil {
		return fsm.Result{}, err
	}
	return results[0], nil
}

// grantLeases grants leases of 10 s with these ids.
func grantLeases(t *testing.T, ids ...string) *stateOnly {
	t.Helper()
	s := &stateOnly{State: fsm.New()}
	commands := []fsm.Command{{Kind: fsm.KindSetFormat, Format: fsm.Format}}
	for _, id := range ids {
		commands = append(commands, fsm.Command{Kind: fsm.KindGrantLease, Lease: fsm.Lease{ID: id, TTL: 10 * time.Second}})
	}
	for _, c := range commands {
		if _, err := s.apply(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

func (s *stateOnly) ids() string {
	var ids []string
	for l := range s.View().Leases() {
		ids = append(ids, l.ID)
	}
	return strings.Join(ids, " ")
}

// runningLessor runs l until the test ends.
func runningLessor(t *testing.T, l *lessor) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); l.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-done })
}

func TestLeasesEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := grantLeases(t, "a", "b", "c")
		l := newLessor(s.View, s.apply)
		runningLessor(t, l)
		time.Sleep(6 * time.Second)
		if gone := l.Renew([]string{"b", "x"}); !slices.Equal(gone, []string{"x"}) {
			t.Errorf("renewed: got %q gone, want x", gone)
		}
		time.Sleep(3900 * time.Millisecond)
		if got := s.ids(); got != "a b c" {
			t.Errorf("after 9.9 s: got leases %s, want all", got)
		}
		time.Sleep(time.Second)
		if got := s.ids(); got != "b" {
			t.Errorf("after 10.9 s: got leases %s, want b", got)
		}
		if gone := l.Renew([]string{"a", "b"}); !slices.Equal(gone, []string{"a"}) {
			t.Errorf("renewed: got %q gone, want a", gone)
		}
		time.Sleep(9 * time.Second)
		if got := s.ids(); got != "b" {
			t.Errorf("after 19.9 s: got leases %s, want b", got)
		}
		time.Sleep(2 * time.Second)
		if got := s.ids(); got != "" {
			t.Errorf("after 21.9 s: got leases %s, want none", got)
		}
	})
}

// A lease lasts for its TTL from when it was granted, however long the leader has led, and from
// when its TTL was changed.
func TestLeaseGrantedLate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := grantLeases(t)
		runningLessor(t, newLessor(s.View, s.apply))
		time.Sleep(time.Hour)
		grant := func(id string, ttl time.Duration) {
			if _, err := s.apply(t.Context(), fsm.Command{Kind: fsm.KindGrantLease, Lease: fsm.Lease{ID: id, TTL: ttl}}); err != nil {
				t.Fatal(err)
			}
		}
		grant("a", 10*time.Second)
		grant("b", 10*time.Second)
		time.Sleep(9900 * time.Millisecond)
		if got := s.ids(); got != "a b" {
			t.Errorf("after 9.9 s: got leases %s, want both", got)
		}
		grant("b", 20*time.Second)
		time.Sleep(19900 * time.Millisecond)
		if got := s.ids(); got != "b" {
			t.Errorf("19.9 s after the change: got leases %s, want b", got)
		}
		time.Sleep(time.Second)
		if got := s.ids(); got != "" {
			t.Errorf("20.9 s after the change: got leases %s, want none", got)
		}
	})
}

// A lease that could not be ended can be renewed again.
func TestLeaseNotEnded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := grantLeases(t, "a")
		l := newLessor(s.View, s.apply)
		s.refuses = true
		runningLessor(t, l)
		synctest.Sleep(11 * time.Second)
		if gone := l.Renew([]string{"a"}); len(gone) > 0 {
			t.Errorf("got %q gone, want none", gone)
		}
	})
}

// While the process stands still no lease gets older: renewals may wait in its sockets.
func TestLeaseOutlivesPause(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := grantLeases(t, "a", "b")
		l := newLessor(s.View, s.apply)
		var paused atomic.Int64
		l.now = func() time.Time { return time.Now().Add(time.Duration(paused.Load())) }
		runningLessor(t, l)
		time.Sleep(5 * time.Second)
		paused.Store(int64(time.Minute))
		time.Sleep(time.Second)
		if got := s.ids(); got != "a b" {
			t.Errorf("after a pause of a minute: got leases %s, want both", got)
		}
		l.Renew([]string{"b"})
		time.Sleep(5 * time.Second)
		if got := s.ids(); got != "b" {
			t.Errorf("5 s later: got leases %s, want b", got)
		}
	})
}

// A short lease ends in time although it was granted when no other one was about to end.
func TestShortLeaseAmongLongOnes(t *testing.T) {
	t.Parallel()
	s, now := grantLeases(t, "long"), time.Now()
	l := newLessor(s.View, s.apply)
	l.now = func() time.Time { return now }
	l.overdue()
	if _, err := s.apply(t.Context(), fsm.Command{Kind: fsm.KindGrantLease, Lease: fsm.Lease{ID: "short", TTL: 2 * time.Second}}); err != nil {
		t.Fatal(err)
	}
	l.overdue()
	now = now.Add(2*time.Second + leaseTick)
	if got := l.overdue(); !slices.Equal(got, []string{"short"}) {
		t.Errorf("got %q, want the short lease", got)
	}
}

// A lease has its whole time although an earlier one had its id, and came and went between two
// looks.
func TestLeaseGrantedAgain(t *testing.T) {
	t.Parallel()
	s, now := grantLeases(t), time.Now()
	l := newLessor(s.View, s.apply)
	l.now = func() time.Time { return now }
	run := func(c fsm.Command) {
		if _, err := s.apply(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	grant := fsm.Command{Kind: fsm.KindGrantLease, Lease: fsm.Lease{ID: "job", TTL: 10 * time.Second}}
	l.overdue()
	run(grant)
	l.Renew([]string{"job"})
	run(fsm.Command{Kind: fsm.KindEndLeases, Names: []string{"job"}})
	now = now.Add(time.Minute)
	run(grant)
	if got := l.overdue(); len(got) > 0 {
		t.Errorf("got %q, want no lease to end", got)
	}
}

func TestLeaseTimeLeft(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := grantLeases(t, "a", "b")
		l := newLessor(s.View, s.apply)
		check := func(when, id string, want time.Duration) {
			t.Helper()
			if got := l.Left(id); got != want {
				t.Errorf("%s: got %v left of %s, want %v", when, got, id, want)
			}
		}
		check("at a new leader", "a", 10*time.Second)
		check("never granted", "x", 0)
		l.overdue()
		time.Sleep(6 * time.Second)
		l.Renew([]string{"b"})
		check("after 6 s", "a", 4*time.Second)
		check("renewed", "b", 10*time.Second)
		time.Sleep(3 * time.Second)
		l.wake(leaseTick + 2*time.Second)
		check("after 9 s, in 2 of which the process stood still", "a", 3*time.Second)
		time.Sleep(4 * time.Second)
		check("before the tick that ends it", "a", time.Millisecond)
		l.overdue()
		check("while it is being ended", "a", 0)
		check("beside one that ends", "b", 5*time.Second)
		grant := fsm.Command{Kind: fsm.KindGrantLease, Lease: fsm.Lease{ID: "b", TTL: time.Minute}}
		if _, err := s.apply(t.Context(), grant); err != nil {
			t.Fatal(err)
		}
		check("granted again", "b", time.Minute)
	})
}

package cluster

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

const (
	day  = 24 * time.Hour
	year = 365 * day

	// These stand for the error of a voter's clock.
	hung time.Duration = -1 // the voter does not answer
)

// fakeVoters is a leader "a" and its followers, in simulated time.
type fakeVoters struct {
	*timekeeper
	mu      sync.Mutex
	errs    []time.Duration // how far off the clocks of a, b and c are
	stepped time.Duration   // sum of the steps
	refuses bool            // to step
}

// rightTime is later than fsm.Epoch, which the start of simulated time is not.
func rightTime() time.Time { return time.Now().Add(30 * year) }

// leadWithClocks begins a term whose last command was stamped idle ago.
func leadWithClocks(t *testing.T, idle time.Duration, errs ...time.Duration) *fakeVoters {
	v := &fakeVoters{errs: errs}
	v.timekeeper = &timekeeper{
		Clock: newTermClock(rightTime().Add(-idle).UnixNano()), Self: "a", Timeout: time.Second, Log: slog.New(slog.DiscardHandler),
		Others:  func() []string { return []string{"b", "c"}[:len(errs)-1] },
		Read:    v.wall,
		Stamped: func() int64 { return v.Clock.Now() },
		Step: func(_ context.Context, by time.Duration) error {
			v.mu.Lock()
			defer v.mu.Unlock()
			if v.refuses {
				return errors.ErrUnsupported
			}
			v.stepped += by
			v.Clock.Add(by)
			return nil
		},
	}
	v.Begin(t.Context(), true)
	go v.Run(t.Context())
	return v
}

func (v *fakeVoters) wall(ctx context.Context, id string) (time.Time, error) {
	v.mu.Lock()
	err := v.errs[id[0]-'a']
	v.mu.Unlock()
	if err == hung {
		<-ctx.Done()
		return time.Time{}, ctx.Err()
	}
	return rightTime().Add(err), nil
}

// pass lets time pass with these errors of the clocks.
func (v *fakeVoters) pass(d time.Duration, errs ...time.Duration) {
	v.mu.Lock()
	v.errs = errs
	v.mu.Unlock()
	synctest.Sleep(d)
}

// check compares the error of a timestamp, and the sum of the steps so far.
func (v *fakeVoters) check(t *testing.T, when string, wantErr, wantStepped time.Duration) {
	t.Helper()
	wall, _ := v.wall(t.Context(), "a")
	got := time.Unix(0, v.Clock.Stamp(wall)).Sub(rightTime())
	v.mu.Lock()
	defer v.mu.Unlock()
	if got != wantErr || v.stepped != wantStepped {
		t.Errorf("%s: timestamps are off by %v after steps of %v, want %v and %v", when, got, v.stepped, wantErr, wantStepped)
	}
}

func TestTimekeeperBegins(t *testing.T) {
	t.Parallel()
	type errs = []time.Duration
	for name, tt := range map[string]struct {
		idle                 time.Duration
		errs                 errs
		off, stepped, waited time.Duration
	}{
		"busy cluster":             {idle: time.Second, errs: errs{0, hung, hung}},
		"idle cluster":             {idle: day, errs: errs{0, hung, 0}},
		"only node":                {idle: day, errs: errs{0}},
		"leader ahead":             {idle: day, errs: errs{day, 0, 0}},
		"leader behind":            {idle: day, errs: errs{-time.Hour, 0, 0}},
		"follower ahead":           {idle: day, errs: errs{0, year, 0}},
		"two disagree":             {idle: day, errs: errs{year, 0, hung}, stepped: day, waited: time.Second},
		"two disagree, one unset":  {idle: day, errs: errs{-25 * year, 0, hung}, stepped: day, waited: time.Second},
		"only node far ahead":      {errs: errs{year}, off: year, stepped: year},
		"only node behind":         {errs: errs{-day}},
		"state of an earlier jump": {idle: -year, errs: errs{0, 0, 0}, off: year},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				start := time.Now()
				leadWithClocks(t, tt.idle, tt.errs...).check(t, "at the start", tt.off, tt.stepped)
				if got := time.Since(start); got != tt.waited {
					t.Errorf("waited for %v, want %v", got, tt.waited)
				}
			})
		})
	}
}

func TestMinorityNeverMovesTheClock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v := leadWithClocks(t, 0, 0, 0, 0)
		v.pass(2*stepAfter, year, 0, 0)
		v.check(t, "leader ahead", 0, 0)
		if got := v.Wrong(); !maps.Equal(got, map[string]time.Duration{"a": year}) {
			t.Errorf("wrong clocks: got %v, want that of a", got)
		}
		v.pass(2*stepAfter, year, 0, hung)
		v.check(t, "no quorum agrees", 0, 0)
		v.pass(2*clockPollPeriod, 0, 0, 0)
		if got := slices.Collect(maps.Keys(v.Wrong())); len(got) > 0 {
			t.Errorf("wrong clocks after the correction: got %v", got)
		}
	})
}

func TestQuorumMovesTheClockAfterTheHold(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v := leadWithClocks(t, 0, 0)
		for range 3 { // the time of separate jumps does not add up
			v.pass(stepAfter/2, year)
			v.check(t, "short jump", 0, 0)
			v.pass(2*clockPollPeriod, 0)
		}
		v.pass(2*stepAfter, year)
		v.check(t, "long jump", year, year)
		v.pass(2*stepAfter, 0)
		v.check(t, "corrected", 0, 0)
		v.pass(2*stepAfter, -25*year)
		v.check(t, "clock that is not set", 0, 0)
		for drift := time.Second; drift <= time.Minute; drift += time.Second {
			v.pass(clockPollPeriod, drift)
		}
		v.check(t, "drift", time.Minute, 0)
	})
}

// An earlier version has left the time of the state ahead.  It is moved back once the log format allows that.
func TestStateAheadIsMovedBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v := leadWithClocks(t, -year, 0, 0, 0)
		refuse := func(r bool) {
			v.mu.Lock()
			defer v.mu.Unlock()
			v.refuses = r
		}
		refuse(true)
		v.pass(2*stepAfter, 0, 0, 0)
		v.check(t, "during the upgrade", year, 0)
		refuse(false)
		v.pass(2*clockPollPeriod, 0, 0, 0)
		v.check(t, "after the upgrade", 0, -year)
	})
}

func TestIdleDaysCountAtChangeOfLeader(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var wall wallClock
		n := newCluster(t, 1, func(_ int, o *Options) { o.wall = wall.now })[0]
		apply(t, n, fsm.Command{Kind: fsm.KindPutTopic, Name: "t"})
		apply(t, n, fsm.Command{Kind: fsm.KindAppendDelayed, Name: "t", Events: []fsm.NewEvent{{Delay: 9 * day}}})
		term, err := n.leadership.term()
		if err != nil {
			t.Fatal(err)
		}
		// Eight days pass on both clocks.  To simulate each of their heartbeats would take too long.
		wall.Store(int64(8 * day))
		term.timekeeper.Clock.Add(8 * day)
		time.Sleep(2 * clockPollPeriod)
		n.Close()
		n = reopen(t, n)
		waitServing(t, n)
		register(t, n, "in the new term")
		topic, _ := n.LocalView().Topic("t")
		if topic.Delayed(wall.now().Add(day).UnixNano()) > 0 {
			t.Error("the job is not due on the ninth day")
		}
	})
}

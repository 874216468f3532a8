package fsm

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// The history has the latest 50,000 changes for 30 days, and says when it does not go back further.
func TestHistoryIsBounded(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := New()
	apply(t, s, Command{Kind: KindSetFormat, Format: Format})
	check := func(when string, want int) {
		t.Helper()
		v := s.View()
		if changes, err := v.Since(v.Oldest()); err != nil || len(changes) != want {
			t.Errorf("%s: got %d changes, %v, want %d", when, len(changes), err, want)
		}
		if _, err := v.Since(v.Oldest() - 1); !errors.Is(err, ErrForgotten) {
			t.Errorf("%s: before the oldest revision: got %v, want ErrForgotten", when, err)
		}
	}
	const day = int64(24 * time.Hour)
	for entry := range 60 {
		commands := make([]Command, 1000)
		for i := range commands {
			commands[i] = Command{Kind: KindRegister, Name: fmt.Sprint("n", i), URI: "u", Time: day * int64(entry/59)}
		}
		apply(t, s, commands...)
	}
	for _, step := range []struct {
		when string
		time int64
		want int
	}{
		{"after 60,000 changes", 30*day - 1, 50_000},
		{"30 days after most of them", 30 * day, 1000},
		{"30 days after the last", 31 * day, 0},
	} {
		apply(t, s, Command{Kind: KindNoop, Time: step.time})
		check(step.when, step.want)
	}
}

func TestHistoryDoesNotPinQueuesOfLocks(t *testing.T) {
	t.Parallel()
	s := New()
	lease := Lease{ID: "a", TTL: time.Minute}
	apply(t, s, Command{Kind: KindSetFormat, Format: Format}, Command{Kind: KindGrantLease, Lease: lease},
		Command{Kind: KindLock, Name: "l", Lease: lease})
	lock, _ := s.View().locks.get("l")
	apply(t, s, Command{Kind: KindEndLeases, Names: []string{"a"}})
	changes := s.View().history.changes
	if first := &lock.Claims[0]; changes[0].Claim == first || changes[1].OldClaim == first {
		t.Error("a change points into the queue")
	}
}

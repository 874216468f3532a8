package pipeline

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

const period = 125 * time.Millisecond

// Heartbeats wait for the beat, but not after one that has missed it.
func TestHeartbeatsKeepTheBeat(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h, start := Heartbeats{Period: period, End: new(End)}, time.Now()
		var got []int64
		for _, pause := range []time.Duration{10, 60, 100, 130, 50} { // raft's, in milliseconds
			time.Sleep(pause * time.Millisecond) // within the bubble
			h.Send("a", nil, func() error { got = append(got, time.Since(start).Milliseconds()); return nil })
		}
		if want := []int64{10, 125, 250, 380, 500}; !slices.Equal(got, want) {
			t.Errorf("sent after %v ms, want %v", got, want)
		}
	})
}

func TestHeartbeatsStirPipelines(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name          string
		takes         time.Duration
		err           error
		during, after bool // the pipelines are stirred before the answer, and when it has come
	}{
		{"answered", time.Millisecond, nil, false, false},
		{"failed", time.Millisecond, errors.New("EOF"), false, true},
		{"a lost packet", 200 * time.Millisecond, nil, true, true},
		{"a node that comes back after long", time.Minute, nil, false, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				h, during := Heartbeats{Period: period, End: new(End)}, false
				isStirred := func() bool { return h.End.after(0) == nil }
				err := h.Send("a", nil, func() error {
					time.Sleep(tt.takes) // within the bubble
					during = isStirred()
					return tt.err
				})
				if err != tt.err || during != tt.during || isStirred() != tt.after {
					t.Errorf("got %v, stirred %v and %v, want %v, %v and %v", err, during, isStirred(), tt.err, tt.during, tt.after)
				}
			})
		})
	}
}

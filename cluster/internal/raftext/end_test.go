package raftext

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

const period = 125 * time.Millisecond

func TestHeartbeatsWakePipelines(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name          string
		takes         time.Duration
		err           error
		during, after bool // the pipelines are woken before the answer, and when it has come
	}{
		{"answered", time.Millisecond, nil, false, false},
		{"failed", time.Millisecond, errors.New("EOF"), false, true},
		{"a lost packet", 200 * time.Millisecond, nil, true, true},
		{"a node that comes back after long", time.Minute, nil, false, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				end, during := new(LogEnd), false
				isWoken := func() bool { return end.after(0) == nil }
				err := end.Heartbeat(period, func() error {
					time.Sleep(tt.takes) // within the bubble
					during = isWoken()
					return tt.err
				})
				if err != tt.err || during != tt.during || isWoken() != tt.after {
					t.Errorf("got %v, stirred %v and %v, want %v, %v and %v", err, during, isWoken(), tt.err, tt.during, tt.after)
				}
			})
		})
	}
}

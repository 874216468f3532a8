package main

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestLongestGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gapOf := func(outage time.Duration) (time.Duration, error) {
			var down atomic.Bool
			put := func(context.Context, string) error {
				if down.Load() {
					return errors.New("no leader")
				}
				return nil
			}
			return longestGap(t.Context(), put, func() error {
				time.Sleep(3 * time.Second) // writes succeed while the leader is looked up
				down.Store(true)
				time.AfterFunc(outage, func() { down.Store(false) })
				return nil
			})
		}
		if got, err := gapOf(time.Second); err != nil || (got-time.Second).Abs() > 2*writeInterval {
			t.Errorf("an outage of 1s: got %v, %v", got, err)
		}
		if got, err := gapOf(time.Hour); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("no recovery: got %v, %v, want a timeout", got, err)
		}
	})
}

package raftext

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAwaitFollowers(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for _, test := range []struct {
		name        string
		silent      time.Duration // before the wait
		first, next uint64        // the follower's index at first, and after 100 ms unless 0
		want        time.Duration
	}{
		{"in sync", 0, 10, 0, 0},
		{"catches up", 0, 5, 10, 100 * ms},
		{"too slow", 0, 5, 6, 500 * ms},
		{"falls silent", 200 * ms, 5, 0, 300 * ms},
		{"down", time.Minute, 5, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var f Followers
			f.accepted("slow", test.first)
			time.Sleep(test.silent)
			f.accepted("fast", 20)
			if test.next > 0 {
				time.AfterFunc(100*ms, func() { f.accepted("slow", test.next) })
			}
			start := time.Now()
			f.Await(t.Context(), 10, 500*ms)
			if got := time.Since(start); got != test.want {
				t.Errorf("%s: waited %v, want %v", test.name, got, test.want)
			}
		})
	}
}

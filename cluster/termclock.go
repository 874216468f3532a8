package cluster

import (
	"sync"
	"time"
)

// clockTolerance is how far apart two clocks may be and still agree.
const clockTolerance = 10 * time.Second

// termClock is the cluster's time during one term, in nanoseconds since 1970: the leader stamps
// commands with it.  It is safe for concurrent use.
//
// Retention and the expiry of sessions go by that time, so one wrong wall clock must not move it.
// It advances with the monotonic clock, and a [timekeeper] keeps it close to the wall clocks of a
// quorum.
type termClock struct {
	mu    sync.Mutex // guards what follows
	base  int64      // the cluster's time when since was read
	since time.Time  // only its monotonic reading is used
}

// newTermClock returns a clock that starts at now.
func newTermClock(now int64) *termClock { return &termClock{base: now, since: time.Now()} }

// Now returns the cluster's time.
func (c *termClock) Now() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.base + int64(time.Since(c.since))
}

// Stamp returns the timestamp for a command: the reading of the wall clock if it agrees with the
// cluster's time, and the cluster's time otherwise.
func (c *termClock) Stamp(wall time.Time) int64 {
	now := c.Now()
	if clocksAgree(wall.Sub(time.Unix(0, now)), 0) {
		return wall.UnixNano()
	}
	return now
}

// Add moves the clock.
func (c *termClock) Add(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.base += int64(d)
}

// clocksAgree reports whether two offsets are within the tolerance of each other.
func clocksAgree(a, b time.Duration) bool { return (a - b).Abs() <= clockTolerance }

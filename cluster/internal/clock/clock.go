// Package clock provides the time with which a leader stamps commands.
//
// Retention and the expiry of sessions go by that time, so one wrong wall clock must not move it.
// A [Clock] advances with the monotonic clock, and a [Keeper] keeps it close to the wall clocks of a
// quorum of the voters.
package clock

import (
	"sync"
	"time"
)

// Tolerance is how far apart two clocks may be and still agree.
const Tolerance = 10 * time.Second

// Clock is the cluster's time during one term, in nanoseconds since 1970.  It is safe for
// concurrent use.
type Clock struct {
	mu    sync.Mutex // guards what follows
	base  int64      // the cluster's time at the moment since
	since time.Time  // only its monotonic reading is used
}

// New returns a clock that starts at now.
func New(now int64) *Clock { return &Clock{base: now, since: time.Now()} }

// Now returns the cluster's time.
func (c *Clock) Now() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.base + int64(time.Since(c.since))
}

// Stamp returns the timestamp for a command: the reading of the wall clock if it agrees with the
// cluster's time, and the cluster's time otherwise.
func (c *Clock) Stamp(wall time.Time) int64 {
	now := c.Now()
	if agree(wall.Sub(time.Unix(0, now)), 0) {
		return wall.UnixNano()
	}
	return now
}

// Add moves the clock.
func (c *Clock) Add(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.base += int64(d)
}

// agree reports whether two offsets are within the tolerance of each other.
func agree(a, b time.Duration) bool { return (a - b).Abs() <= Tolerance }

package sandbox

import (
	"time"

	"golang.org/x/sys/unix"
)

// threadTime returns a function that any thread may call.  It tells for how long the thread of this
// goroutine has computed since now.
func threadTime() func() time.Duration {
	clock := int32(^unix.Gettid()<<3 | 6) // as pthread_getcpuclockid makes it
	read := func() time.Duration {
		var t unix.Timespec
		if unix.ClockGettime(clock, &t) != nil {
			return 0 // the thread has ended, and so has the visit
		}
		return time.Duration(t.Nano())
	}
	start := read()
	return func() time.Duration { return read() - start }
}

// idleThread returns a function that any thread may call.  From then on the thread of this
// goroutine gets a processor when nobody else wants it (SCHED_IDLE, sched(7)).  The thread cannot
// go back.
func idleThread() func() error {
	thread := unix.Gettid()
	return func() error {
		return unix.SchedSetAttr(thread, &unix.SchedAttr{Size: unix.SizeofSchedAttr, Policy: unix.SCHED_IDLE}, 0)
	}
}

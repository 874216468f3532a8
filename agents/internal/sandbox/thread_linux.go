package sandbox

import (
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// threadTime returns a function, safe for any thread, that reports the CPU time that the calling
// goroutine's thread has used since now.
func threadTime() func() time.Duration {
	clock := int32(^unix.Gettid()<<3 | 6) // the clock ID that pthread_getcpuclockid would return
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

// idleThread returns a function, safe for any thread, that drops the calling goroutine's thread to
// idle priority (SCHED_IDLE, sched(7)).  That cannot be undone.
func idleThread() func() error {
	thread := unix.Gettid()
	return func() error {
		return unix.SchedSetAttr(thread, &unix.SchedAttr{Size: unix.SizeofSchedAttr, Policy: unix.SCHED_IDLE}, 0)
	}
}

// killAfter makes the kernel kill this process once the calling goroutine's thread has used d more
// CPU time, unless spare is called first (timer_create(2)).  It needs no cooperation from the
// process: a thread that never returns from a module stops all others at the next garbage
// collection.
func killAfter(d time.Duration) (spare func(), err error) {
	event := struct { // struct sigevent
		value  uintptr
		signal int32
		notify int32 // 0 is SIGEV_SIGNAL
		_      [52]byte
	}{signal: int32(unix.SIGKILL)}
	var timer int32
	_, _, errno := unix.Syscall(unix.SYS_TIMER_CREATE, unix.CLOCK_THREAD_CPUTIME_ID,
		uintptr(unsafe.Pointer(&event)), uintptr(unsafe.Pointer(&timer)))
	if errno != 0 {
		return nil, os.NewSyscallError("timer_create", errno)
	}
	spare = func() { _, _, _ = unix.Syscall(unix.SYS_TIMER_DELETE, uintptr(timer), 0, 0) } // cannot fail: the timer exists
	when := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}
	_, _, errno = unix.Syscall6(unix.SYS_TIMER_SETTIME, uintptr(timer), 0, uintptr(unsafe.Pointer(&when)), 0, 0, 0)
	if errno != 0 {
		spare()
		return nil, os.NewSyscallError("timer_settime", errno)
	}
	return spare, nil
}

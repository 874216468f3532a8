package frames

import (
	"net"
	"syscall"
	"time"
)

// asker returns a function that asks for some time whether conn has something to read, and reports
// whether it has.  Between two questions it yields the processor, which the other node may need.
// It is nil for a connection without a file descriptor.
func asker(conn net.Conn) func(time.Duration) bool {
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return nil
	}
	return func(d time.Duration) (came bool) {
		_ = raw.Control(func(fd uintptr) { // the next read finds out about errors
			var b [1]byte
			for start := time.Now(); !came && time.Since(start) < d; {
				_, _, err := syscall.Recvfrom(int(fd), b[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
				if came = err != syscall.EAGAIN; !came {
					syscall.Syscall(syscall.SYS_SCHED_YIELD, 0, 0, 0)
				}
			}
		})
		return came
	}
}

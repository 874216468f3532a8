package socket

import (
	"net"

	"golang.org/x/sys/unix"
)

// HasHungUp reports whether the peer is known to have closed or reset the connection, even if some
// of its bytes are still unread.  It does not wait.
func HasHungUp(nc net.Conn) (hungUp bool) {
	raw := Raw(nc)
	if raw == nil {
		return false
	}
	// If this end is closed, its next read or write says so.
	_ = raw.Control(func(fd uintptr) {
		ready, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0)
		hungUp = ready > 0
	})
	return hungUp
}

package wire

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// minUserTimeout is the least time after which the system ends a connection.  A server that reads
// nothing while it runs a method, as Pyro's multiplex server does, must not lose who sends it much.
const minUserTimeout = 10 * time.Second

// BoundSilence has the system end a connection whose other side does not acknowledge what is sent,
// or takes nothing, for the given time, in place of about a quarter of an hour.  Ten seconds are
// the least.
func BoundSilence(nc net.Conn, limit time.Duration) {
	t, ok := nc.(*net.TCPConn)
	if !ok {
		return
	}
	if raw, err := t.SyscallConn(); err == nil {
		raw.Control(func(fd uintptr) { // without it calls only wait for longer
			unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(max(limit, minUserTimeout).Milliseconds()))
		})
	}
}

// Sending tells how far the system of the other side has taken what was sent: the bytes that it
// ever acknowledged, and how many are still to come.  Zeros mean that nobody knows.
func Sending(nc net.Conn) (acknowledged uint64, left int) {
	t, ok := nc.(*net.TCPConn)
	if !ok {
		return 0, 0
	}
	raw, err := t.SyscallConn()
	if err != nil {
		return 0, 0
	}
	raw.Control(func(fd uintptr) {
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			acknowledged = info.Bytes_acked
		}
		left, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) // TCP_INFO counts what is under way in packets
	})
	return acknowledged, left
}

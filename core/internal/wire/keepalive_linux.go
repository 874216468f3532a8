package wire

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// minUserTimeout is the least TCP_USER_TIMEOUT. A server that does not read while it runs a method,
// like Pyro's multiplex server, must not lose clients that send much.
const minUserTimeout = 10 * time.Second

// SetKeepaliveTimeout sets TCP_USER_TIMEOUT to limit, but at least 10 s.  The kernel then closes a
// connection whose peer acknowledges or accepts nothing for that long, instead of after about 15
// minutes.
func SetKeepaliveTimeout(nc net.Conn, limit time.Duration) {
	t, ok := nc.(*net.TCPConn)
	if !ok {
		return
	}
	if raw, err := t.SyscallConn(); err == nil {
		raw.Control(func(fd uintptr) { // if this fails, calls only wait longer
			unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(max(limit, minUserTimeout).Milliseconds()))
		})
	}
}

// Sending returns how many bytes the peer's kernel has ever acknowledged, and how many are still
// queued.  Zeros mean that this is unknown.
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
		left, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) // TCP_INFO counts packets, not bytes
	})
	return acknowledged, left
}

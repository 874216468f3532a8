package pipeline

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// acknowledge makes the kernel acknowledge at once what a socket has received.
func acknowledge(socket syscall.RawConn) {
	socket.Control(func(fd uintptr) { // if it fails, the next reply is only late
		unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_QUICKACK, 1)
	})
}

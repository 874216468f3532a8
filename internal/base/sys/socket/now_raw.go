//go:build linux && (amd64 || arm64) && !race

package socket

import (
	"syscall"
	"unsafe"
)

// ReadNow and WriteNow are raw system calls on a socket.  That also keeps the runtime from handing
// the processor to another thread, as it does after 20 µs in a system call, which a write to a
// socket may well take.
func ReadNow(fd uintptr, b []byte) (int, error)  { return transfer(syscall.SYS_READ, fd, b) }
func WriteNow(fd uintptr, b []byte) (int, error) { return transfer(syscall.SYS_WRITE, fd, b) }

func transfer(call, fd uintptr, b []byte) (int, error) {
	n, _, errno := syscall.RawSyscall(call, fd, uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// PeekNow looks at the next byte without taking it, and without waiting for it.
func PeekNow(fd uintptr) error {
	var b byte
	_, _, errno := syscall.RawSyscall6(syscall.SYS_RECVFROM, fd, uintptr(unsafe.Pointer(&b)), 1, syscall.MSG_PEEK|syscall.MSG_DONTWAIT, 0, 0)
	if errno != 0 {
		return errno
	}
	return nil
}

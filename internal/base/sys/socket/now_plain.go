//go:build (linux && (race || !(amd64 || arm64))) || darwin || freebsd || netbsd || openbsd || dragonfly

package socket

import "syscall"

// ReadNow and WriteNow are ordinary system calls in this build.  The race detector needs ordinary
// calls to see that a socket read happens after the matching write.
func ReadNow(fd uintptr, b []byte) (int, error)  { return syscall.Read(int(fd), b) }
func WriteNow(fd uintptr, b []byte) (int, error) { return syscall.Write(int(fd), b) }

// PeekNow looks at the next byte without taking it, and without waiting for it.
func PeekNow(fd uintptr) error {
	var b [1]byte
	_, _, err := syscall.Recvfrom(int(fd), b[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
	return err
}

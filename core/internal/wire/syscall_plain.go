//go:build (linux && (race || !(amd64 || arm64))) || darwin || freebsd || netbsd || openbsd || dragonfly

package wire

import "syscall"

// readNow and writeNow are ordinary system calls here.  The race detector learns from those that a
// read of a socket happens after the write.
func readNow(fd uintptr, b []byte) (int, error)  { return syscall.Read(int(fd), b) }
func writeNow(fd uintptr, b []byte) (int, error) { return syscall.Write(int(fd), b) }

// peekNow looks at the next byte without taking it, and without waiting for it.
func peekNow(fd uintptr) error {
	var b [1]byte
	_, _, err := syscall.Recvfrom(int(fd), b[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
	return err
}

//go:build (linux && race) || darwin || freebsd || netbsd || openbsd || dragonfly

package wire

import "syscall"

// readNow and writeNow are ordinary system calls here.  The race detector learns from those that a
// read of a socket happens after the write.
func readNow(fd uintptr, b []byte) (int, error)  { return syscall.Read(int(fd), b) }
func writeNow(fd uintptr, b []byte) (int, error) { return syscall.Write(int(fd), b) }

//go:build linux || darwin || freebsd || netbsd || openbsd || dragonfly

package ledger

import (
	"os"
	"sync/atomic"
	"syscall"
	"unsafe"
)

// mapNumber maps the first 8 bytes of a file as a shared counter.  All processes see a change at
// once, and reading it needs no system call.
func mapNumber(f *os.File) (n *atomic.Uint64, unmap func() error, err error) {
	data, err := syscall.Mmap(int(f.Fd()), 0, numberBytes, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err != nil {
		return nil, nil, err
	}
	return (*atomic.Uint64)(unsafe.Pointer(&data[0])), func() error { return syscall.Munmap(data) }, nil
}

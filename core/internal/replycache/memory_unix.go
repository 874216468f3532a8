//go:build linux || darwin || freebsd || netbsd || openbsd || dragonfly

package replycache

import (
	"runtime"
	"syscall"
)

// newMemory returns zeroed memory of that size.  Only pages that are touched use physical memory.
func newMemory(size int) *memory {
	data, err := syscall.Mmap(-1, 0, size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil { // mmap can fail under a limit on the address space
		return &memory{make([]byte, size)}
	}
	return mapped(data)
}

// mapped returns a table that is unmapped when nobody refers to it any more.
func mapped(data []byte) *memory {
	m := &memory{data}
	runtime.AddCleanup(m, func(data []byte) { syscall.Munmap(data) }, data)
	return m
}

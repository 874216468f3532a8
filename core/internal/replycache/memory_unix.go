//go:build linux || darwin || freebsd || netbsd || openbsd || dragonfly

package replycache

import (
	"runtime"
	"syscall"
)

// newMemory returns memory of that size, all zeros, of which only what is used takes slot.
func newMemory(size int) *memory {
	data, err := syscall.Mmap(-1, 0, size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil { // as when the system bounds the addresses of a process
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

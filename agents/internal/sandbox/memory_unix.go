//go:build unix

package sandbox

import "syscall"

// newMemory returns n zeroed bytes.  The kernel allocates pages when they are touched, and reclaims
// them at free.  So a module with a high limit costs only what it uses.
func newMemory(n int) (memory []byte, free func()) {
	b, err := syscall.Mmap(-1, 0, n, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil {
		return nil, func() {}
	}
	return b, func() { _ = syscall.Munmap(b) } // cannot fail: b is mapped
}

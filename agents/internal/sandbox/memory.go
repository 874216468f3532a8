package sandbox

import (
	"errors"
	"sync"

	"github.com/tetratelabs/wazero/experimental"
)

const pageBytes = 1 << 16

// The memory of a module that has ended is zeroed and reused, unless it is large.  New pages from
// the kernel cost many times as much.
const (
	maxSpare      = 4
	maxSpareBytes = 8 << 20 // bytes that the module has used
)

// region is the address space for one module's memory limit.
type region struct {
	bytes []byte
	free  func()
}

// regionPool holds zeroed regions.
type regionPool chan region

// take returns n bytes of zeros.
func (s regionPool) take(n int) region {
	select {
	case r := <-s:
		if len(r.bytes) == n {
			return r
		}
		r.free()
	default:
	}
	bytes, free := newMemory(n)
	return region{bytes, free}
}

// giveBack returns a region of which the first used bytes are dirty.
func (s regionPool) giveBack(r region, used int) {
	if used <= maxSpareBytes {
		clear(r.bytes[:used])
		select {
		case s <- r:
			return
		default:
		}
	}
	r.free()
}

// empty frees all regions.
func (s regionPool) empty() {
	for {
		select {
		case r := <-s:
			r.free()
		default:
			return
		}
	}
}

// linearMemory is the memory of a module, which has at most one.
type linearMemory struct {
	region
	used   int  // high-water mark of the accessible bytes
	wanted int  // size of an allocation that was refused
	begun  bool // the initial allocation has succeeded
}

// Allocate implements [experimental.MemoryAllocator].
func (m *linearMemory) Allocate(_, _ uint64) experimental.LinearMemory { return m }

// errNoMemory aborts the start of a module.  Only a later allocation can be refused by a return
// value.
var errNoMemory = errors.New("no memory to begin with")

// Reallocate implements [experimental.LinearMemory].  It panics with errNoMemory if the initial
// allocation is too large.
func (m *linearMemory) Reallocate(size uint64) []byte {
	if size > uint64(len(m.bytes)) {
		m.wanted = int(size)
		if !m.begun {
			panic(errNoMemory)
		}
		return nil
	}
	m.used, m.begun = max(m.used, int(size)), true
	return m.bytes[:size:size]
}

// Free implements [experimental.LinearMemory].  It does nothing: the engine may call it while the
// module still runs, and the next module must not get the region before that has ended.
func (*linearMemory) Free() {}

// largeBuffer is the size from which state buffers are pooled.  New memory has to be zeroed, and is
// in no CPU cache.
const largeBuffer = 64 << 10

var bufferPool sync.Pool // holds *[]byte

// newBuffer returns n bytes with arbitrary content, or nil for 0.
func newBuffer(n int) []byte {
	if n == 0 {
		return nil
	}
	if n >= largeBuffer {
		if b, ok := bufferPool.Get().(*[]byte); ok && cap(*b) >= n {
			return (*b)[:n]
		}
	}
	return make([]byte, n)
}

// freeBuffers recycles the initial and the final state of a visit, which may be the same slice.
// Neither may be used afterwards.
func freeBuffers(first, last []byte) {
	if len(first) >= largeBuffer {
		bufferPool.Put(&first)
	}
	if len(last) >= largeBuffer && (len(first) == 0 || &first[0] != &last[0]) {
		bufferPool.Put(&last)
	}
}

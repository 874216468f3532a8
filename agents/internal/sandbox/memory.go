package sandbox

import (
	"errors"
	"sync"

	"github.com/tetratelabs/wazero/experimental"
)

const pageBytes = 1 << 16

// The memory of a module that has ended is cleared and kept for the next one, unless it is large.
// New pages from the system cost many times as much.
const (
	maxSpare      = 4
	maxSpareBytes = 8 << 20 // that the module has had
)

// region is as much memory as a module may have.
type region struct {
	bytes []byte
	free  func()
}

// regionPool has regions that are all zeros.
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

// giveBack takes a region of which the first bytes were used.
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

// linearMemory is that of a module, which has at most one.
type linearMemory struct {
	region
	used   int  // bytes that the module could reach
	wanted int  // bytes that it did not get
	begun  bool // it has got the memory that it begins with
}

// Allocate implements [experimental.MemoryAllocator].
func (m *linearMemory) Allocate(_, _ uint64) experimental.LinearMemory { return m }

// errNoMemory ends the start of a module.  Only growing can be refused by an answer.
var errNoMemory = errors.New("no memory to begin with")

// Reallocate implements [experimental.LinearMemory].  It panics with errNoMemory.
func (m *linearMemory) Reallocate(size uint64) []byte {
	if size > uint64(len(m.bytes)) {
		if m.wanted = int(size); !m.begun {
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

// largeBuffer is from how many bytes on the memory of a state is used again.  New memory has to be
// cleared, and is in no cache.
const largeBuffer = 64 << 10

var bufferPool sync.Pool // of *[]byte

// newBuffer returns n bytes of any content, or nil for 0.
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

// freeBuffers takes the states with which a visit has begun and ended, which may be the same one.
// Nobody may use them any more.
func freeBuffers(first, last []byte) {
	if len(first) >= largeBuffer {
		bufferPool.Put(&first)
	}
	if len(last) >= largeBuffer && (len(first) == 0 || &first[0] != &last[0]) {
		bufferPool.Put(&last)
	}
}

// Package bufpool reuses the buffers of large messages.  Allocating and zeroing such a buffer costs
// more than sending it.
package bufpool

import (
	"bytes"
	"slices"
	"sync"
)

var largeBuffers sync.Pool

// maxLargeBuffer is the size above which a buffer is left to the garbage collector.
const maxLargeBuffer = 16 << 20

// GetLarge returns an empty pooled buffer with room for n bytes, or nil.
func GetLarge(n int) []byte {
	p, _ := largeBuffers.Get().(*[]byte)
	switch {
	case p == nil:
		return nil
	case cap(*p) < n:
		largeBuffers.Put(p)
		return nil
	}
	return (*p)[:0]
}

// keepBufferBytes is the size past which a buffer is not kept by its connection.
const keepBufferBytes = 64 << 10

// KeepLarge recycles a buffer whose content is no longer needed.  It returns a small buffer emptied,
// for the caller to keep.  It moves a large buffer to the pool, and returns nil.
func KeepLarge(b []byte) []byte {
	if cap(b) <= keepBufferBytes {
		return b[:0]
	}
	putLarge(b)
	return nil
}

// keepSmallBytes is the largest capacity that KeepSmall retains.  Most messages are a little
// smaller.
const keepSmallBytes = 2 << 10

// KeepSmall is KeepLarge for owners that exist by the thousand, such as calls that wait for an
// event.  It returns nil for any buffer that has grown.
func KeepSmall(b []byte) []byte {
	b = KeepLarge(b)
	if cap(b) > keepSmallBytes {
		return nil
	}
	return b
}

// putLarge is not inlined, so that b escapes to the heap only for large buffers.
//
//go:noinline
func putLarge(b []byte) {
	if cap(b) <= maxLargeBuffer {
		largeBuffers.Put(&b)
	}
}

// Grown returns b with room for n bytes more.
func Grown(b []byte, n int) []byte {
	if cap(b)-len(b) >= n {
		return b
	}
	need := len(b) + n
	if need > keepBufferBytes {
		if large := GetLarge(need); large != nil {
			return append(large, b...)
		}
	}
	return append(make([]byte, 0, max(need, 2*cap(b))), b...)
}

// Insert returns b with large inserted at an offset.
func Insert(b []byte, at int, large []byte) []byte {
	need := len(b) + len(large)
	if need <= max(cap(b), keepBufferBytes) {
		return slices.Insert(b, at, large...)
	}
	if pooled := GetLarge(need); pooled != nil {
		return slices.Insert(append(pooled, b...), at, large...)
	}
	// Unlike make, bytes.Join does not clear the memory before it is filled.
	return bytes.Join([][]byte{b[:at], large, b[at:]}, nil)
}

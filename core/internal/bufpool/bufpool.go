// Package bufpool keeps the memory of large messages for the next ones.  To have it allocated and
// cleared anew costs more than to send it.
package bufpool

import "sync"

// largeBuffers keeps buffers of large messages for the next ones.
var largeBuffers sync.Pool

// maxLargeBuffer is the size above which a buffer is left to the garbage collector.
const maxLargeBuffer = 16 << 20

// GetLarge returns an empty buffer with room for n bytes if one is kept, else nil.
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

// KeepLarge keeps a large buffer that nobody uses any more, and returns what its owner has instead.
func KeepLarge(b []byte) []byte {
	if cap(b) <= keepBufferBytes {
		return b[:0]
	}
	putLarge(b)
	return nil
}

// keepSmallBytes is the size past which KeepSmall keeps nothing: a little more than most messages
// have.
const keepSmallBytes = 2 << 10

// KeepSmall is KeepLarge for an owner of which there may be thousands, such as calls that wait for
// an event.  It has nothing instead of a buffer that grew.
func KeepSmall(b []byte) []byte {
	if b = KeepLarge(b); cap(b) > keepSmallBytes {
		return nil
	}
	return b
}

// putLarge is a function of its own, so that the memory for its pointer is not allocated for small
// buffers.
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

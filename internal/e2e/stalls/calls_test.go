package stalls

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"time"
)

// call describes a call of method(id, data, mark), which returns data.
type call struct {
	id          int
	method      method
	size        int
	timeout     time.Duration
	isCancelled bool // the caller cancels at the timeout, so the server gets no such deadline
	isGenerated bool // a Go client calls as generated proxies do, and not by name
}

func (c call) String() string {
	return fmt.Sprintf("%s call %d (%d bytes, timeout %v, cancelled %t, generated %t)", c.method, c.id, c.size, c.timeout, c.isCancelled, c.isGenerated)
}

// tiny is the least size at which the data of all calls differ.
const tiny = 8

// dataOf returns the data of a call.  testdata/peer.py has the same function.
func dataOf(id, size int) []byte {
	return bytes.Repeat(fmt.Appendf(nil, "%07d,", id), size/tiny+1)[:size]
}

// markOf returns the argument after the data.  It is encoded in one byte that no data contains.  So
// a request in which the data has overwritten it still runs, and the server notices.
func markOf(data []byte) int { return len(data) % 43 }

// boundaries are the sizes at which a message takes another path or buffer.
var boundaries = []int{
	236,       // replycache: a reply that fits into its record
	1 << 10,   // core: smallRequestBytes
	2 << 10,   // bufpool: keepSmallBytes
	4 << 10,   // replycache: pageBytes
	8 << 10,   // wire: MaxPackedPart
	16 << 10,  // wire: fullPacked; a record of TLS; Python's fast path and first read
	32 << 10,  // wire: LargeBytes, MaxAsk
	48 << 10,  // wire: FlushBytes
	64 << 10,  // wire: MaxReadBuffer; bufpool: keepBufferBytes
	96 << 10,  // core: flushReplies
	128 << 10, // core: keepReplies; Python's large messages
	192 << 10, // core: onewayFlushBytes
	256 << 10, // core: maxOnewayBytes
	1 << 20,   // wire: writeStepBytes; Python's read-ahead
}

// envelope is about the most that headers and annotations add to the data.  Some boundaries count
// them, and others do not.
const envelope = 160

// generator makes random calls.  It belongs to one goroutine.
type generator struct{ *rand.Rand }

// fork returns a generator for another goroutine.
func (g generator) fork() generator { return generator{rand.New(rand.NewPCG(g.Uint64(), 0))} }

func (g generator) flip() bool { return g.IntN(2) == 0 }

// patient returns a call that outwaits a stall.
func (g generator) patient(m method, size int) call {
	return call{method: m, size: size, timeout: generous, isGenerated: g.flip()}
}

// impatient returns a call that times out or is cancelled within half a second.
func (g generator) impatient(m method) call {
	c := g.patient(m, g.size())
	c.timeout = time.Millisecond << g.IntN(10)
	c.isCancelled = g.flip()
	return c
}

// size returns a size near one of the boundaries.
func (g generator) size() int {
	return boundaries[g.IntN(len(boundaries))] - envelope + g.IntN(2*envelope)
}

// sweep returns patient calls just below, at and just above each boundary up to largest.
func (g generator) sweep(m method, largest int) (calls []call) {
	for _, boundary := range boundaries {
		if boundary > largest {
			break
		}
		for _, size := range []int{boundary - 1 - g.IntN(envelope), boundary, boundary + 1} {
			calls = append(calls, g.patient(m, size))
		}
	}
	return calls
}

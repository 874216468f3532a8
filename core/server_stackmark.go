package core

import (
	"reflect"
	"runtime"
	"sync/atomic"
)

// Shutdown must know whether its caller is a method or hook of the same daemon, because it would
// then wait for itself.  The context cannot tell: it need not be the call's, and a goroutine that
// has the call's context need not block the call.  The stack can.
//
// User code therefore runs below stack frames that spell its daemon's number in binary.  That costs
// about 30 ns per goroutine and nothing per call.  (The technique is that of
// github.com/jtolds/gls.) A goroutine that a method starts has its own stack, so Shutdown waits
// there.

// stackMark is the number of a daemon, as spelled on the stack.
type stackMark uint32

// lastStackMark is the latest mark.  The first is 1.
var lastStackMark atomic.Uint32

// newStackMark returns a mark that no other daemon of the process has.
func newStackMark() stackMark { return stackMark(lastStackMark.Add(1)) }

// run calls f below the frames that spell m.
func (m stackMark) run(f func()) { markNumber(uint32(m), f) }

// The frames of a mark, from the outermost: markNumber, one of markZero and markOne for each bit
// from the lowest on, and markEnd. They must not be inlined, or else the compiler could leave them
// out.

//go:noinline
func markNumber(n uint32, f func()) { markBits(n, f) }

//go:noinline
func markZero(n uint32, f func()) { markBits(n, f) }

//go:noinline
func markOne(n uint32, f func()) { markBits(n, f) }

//go:noinline
func markEnd(f func()) { f() }

func markBits(n uint32, f func()) {
	switch {
	case n == 0:
		markEnd(f)
	case n&1 == 0:
		markZero(n>>1, f)
	default:
		markOne(n>>1, f)
	}
}

var (
	entryNumber = reflect.ValueOf(markNumber).Pointer()
	entryZero   = reflect.ValueOf(markZero).Pointer()
	entryOne    = reflect.ValueOf(markOne).Pointer()
	entryEnd    = reflect.ValueOf(markEnd).Pointer()
)

// isOnStack reports whether the calling goroutine is inside m.run.
func (m stackMark) isOnStack() bool {
	pcs := make([]uintptr, 64)
	for runtime.Callers(1, pcs) == len(pcs) {
		pcs = make([]uintptr, 4*len(pcs))
	}
	frames := runtime.CallersFrames(pcs[:runtime.Callers(1, pcs)])
	number := uint32(0)
	for {
		f, more := frames.Next() // the innermost first
		switch f.Entry {
		case entryEnd:
			number = 0
		case entryZero:
			number <<= 1
		case entryOne:
			number = number<<1 | 1
		case entryNumber:
			if number == uint32(m) {
				return true
			}
		}
		if !more {
			return false
		}
	}
}

package core

import (
	"reflect"
	"runtime"
	"sync/atomic"
)

// Shutdown of a daemon has to know whether it is called by a method or hook that the daemon itself
// runs, since it would wait for that method or hook, and so for itself. The context does not say
// so: it need not be the call's context, and a goroutine with the call's context need not hold up
// the call. The answer is on the stack.
//
// Functions of the program therefore run below frames that spell the number of their daemon in
// binary, which costs some 30 ns for each goroutine and nothing for a call. (The technique is that
// of github.com/jtolds/gls.) A goroutine that a method starts has a stack of its own: it may wait.

// stackMark is the number of a daemon, which its functions run below.
type stackMark uint32

// lastStackMark is the mark that was made last; they begin with 1.
var lastStackMark atomic.Uint32

// newStackMark returns a mark that no other daemon of the process has.
func newStackMark() stackMark { return stackMark(lastStackMark.Add(1)) }

// run runs f, which runs functions of the program.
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

// isOnStack reports whether the caller was called by a function that Run runs.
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

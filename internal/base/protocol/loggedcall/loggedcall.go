// Package loggedcall tells the serializers that they are used by a method which a replica runs from its log.
//
// Stored data: such a call may have been acknowledged by an earlier release, and must have the same effect
// again.  So a check that a later release has added must not make it fail.  A conversion has no context
// through which it could learn that.
package loggedcall

import (
	"reflect"
	"runtime"
	"slices"
	"sync/atomic"
)

// Run runs the method of a logged call.
//
//go:noinline
func Run(method func()) {
	running.Add(1)
	defer running.Add(-1)
	method()
}

var running atomic.Int32

// MayBeRunning reports whether any goroutine is within [Run].  It covers the goroutines that a method starts.
func MayBeRunning() bool { return running.Load() > 0 }

var entry = reflect.ValueOf(Run).Pointer()

// IsRunning reports whether this goroutine is within [Run].  It is slow, so ask only after a check has failed.
func IsRunning() bool {
	isOfRun := func(pc uintptr) bool {
		f := runtime.FuncForPC(pc - 1)
		return f != nil && f.Entry() == entry
	}
	var stack [64]uintptr
	for skip := 1; ; skip += len(stack) {
		n := runtime.Callers(skip, stack[:])
		if found := slices.ContainsFunc(stack[:n], isOfRun); found || n < len(stack) {
			return found
		}
	}
}

// Package loggedcall tells the serializers that a replica of this process is running a call from its log.
//
// Stored data: such a call may have been acknowledged by an earlier release, and must have the same effect
// again.  So a check that a later release has added must not make it fail.  A conversion has no context
// through which it could learn that.
package loggedcall

import "sync/atomic"

var running atomic.Int32

// Begin marks the start of a logged call.  [End] must follow.
func Begin() { running.Add(1) }

// End marks the end of a logged call.
func End() { running.Add(-1) }

// IsRunning reports whether any goroutine is between [Begin] and [End].
func IsRunning() bool { return running.Load() > 0 }

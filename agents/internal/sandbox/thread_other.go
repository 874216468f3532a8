//go:build !linux

package sandbox

import "time"

// threadTime returns nil: here the meter uses the wall time during which the module did not wait.
func threadTime() func() time.Duration { return nil }

// idleThread returns nil: here threads have no priorities of their own.
func idleThread() func() error { return nil }

// killAfter does nothing: here threads have no clocks of their own.
func killAfter(time.Duration) (spare func(), err error) { return func() {}, nil }

//go:build !unix

package quota

import "runtime"

// barrier is for systems whose runtime waits for the network in other ways.
type barrier struct{}

func newBarrier() *barrier { return new(barrier) }

func (*barrier) pass() { runtime.Gosched() }

func (*barrier) close() {}

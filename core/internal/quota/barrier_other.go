//go:build !unix

package quota

import "runtime"

// barrier only yields the processor on these systems, whose runtime polls the network differently.
type barrier struct{}

func newBarrier() *barrier { return new(barrier) }

func (*barrier) pass() { runtime.Gosched() }

func (*barrier) close() {}

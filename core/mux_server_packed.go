package core

import (
	"github.com/pyro-cluster/pyro-cluster/core/internal/msgpack"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// nextPacked makes r the next call of the packed message that is being served. If the error is an
// [wire.UnreadError], the call alone cannot be made.
func (s *muxServer) nextPacked(t *turn, r *incoming) error {
	number, rest, err := wire.CutCall(s.packed, &r.Message)
	if s.packed = rest; err != nil {
		return err
	}
	if s.methods == nil {
		s.methods = make([]target, len(s.offered))
	}
	if number >= len(s.methods) {
		return &wire.UnreadError{Header: r.Header, Err: wire.Errorf("method number %d, but the object has %d methods", number, len(s.methods))}
	}
	known := &s.methods[number]
	if known.target == nil {
		known.target = msgpack.AppendTarget(nil, s.offeredBy, s.offered[number])
	}
	if known.version != s.d.version.Load() || known.method == nil {
		known.lookup(s.d, known.target)
	}
	if t.accept(r, known, r.Payload); !r.direct { // the ordinary road needs the ordinary request
		t.request = append(append(t.request[:0], known.target...), r.Payload...)
		r.Payload = t.request
	}
	return nil
}

// A client that makes one oneway call makes thousands, mostly, and they differ in nothing but their
// arguments. So both ends have a short road for such calls. What is the same for all of them is
// found out once.

// onewayRun is a sequence of such calls in a packed message: of one method, and without
// annotations.
type onewayRun struct {
	target     // a copy, as the next leader may look the method up again while a call of the run lasts
	number int // of the method in packed messages
	d      *Daemon
	args   msgpack.Arguments // of the present call
	rest   []byte            // what follows that call in the message
}

// next goes on to the next call. It returns false if the run has ended, or if the next call needs
// the ordinary road.
func (r *onewayRun) next() bool {
	args, rest := wire.CutOneway(r.rest, r.number)
	if args == nil || r.version != r.d.version.Load() || r.d.draining.Load() || !r.method.pace.IsShort() ||
		!r.args.Scan(args) || !r.method.takes(r.args.N) {
		return false
	}
	r.rest = rest
	return true
}

// serveRun runs the calls of this method that the packed message begins with. It returns how many
// there were, and whether the goroutine still leads.
//
// When a call ends, one atomic instruction both tells that and begins the next call. The goroutine
// cannot change the connection's state in between, since another one may lead by then. So s.packed
// begins with the first call until the run has ended, and a goroutine that takes over skips the
// calls that have begun.
func (s *muxServer) serveRun(t *turn, method int, number uint64) (ran int, leads bool) {
	if method >= len(s.methods) || !s.methods[method].direct || s.d.unknown != nil {
		return 0, true
	}
	run := onewayRun{target: s.methods[method], number: method, d: s.d, rest: s.packed}
	if !run.next() {
		return 0, true
	}
	s.run = number
	s.begin(t, run.method, number)
	for goesOn := true; goesOn; ran++ {
		_ = t.callOneway(t.nextUnnamed(callUnnamed, run.method), &run.args) // its error was logged
		next := number + 1
		if goesOn = run.next(); !goesOn {
			next = 0
		}
		if !s.Running.CompareAndSwap(number, next) {
			s.left()
			return ran, false
		}
		number = next
	}
	s.packed, s.run = run.rest, 0
	return ran, true
}

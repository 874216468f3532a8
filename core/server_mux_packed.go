package core

import (
	"github.com/pyro-cluster/pyro-cluster/core/internal/msgpack"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// nextPacked makes r the next call of the packed message that is being served. If the error is an
// [wire.UnreadError], the call alone cannot be made.
func (s *muxServer) nextPacked(t *dispatcher, r *incoming) error {
	number, rest, err := wire.CutCall(s.packed, &r.Message)
	if s.packed = rest; err != nil {
		return err
	}
	if s.methods == nil {
		s.methods = make([]target, len(s.conn.offered))
	}
	if number >= len(s.methods) {
		return &wire.UnreadError{Header: r.Header, Err: wire.Errorf("method number %d, but the object has %d methods", number, len(s.methods))}
	}
	known := &s.methods[number]
	if known.target == nil {
		known.target = msgpack.AppendTarget(nil, s.conn.offeredBy, s.conn.offered[number])
	}
	if known.version != s.conn.daemon.version.Load() || known.method == nil {
		known.lookup(s.conn.daemon, known.target)
	}
	if t.accept(r, known, r.Payload); !r.direct { // the ordinary road needs the ordinary request
		t.request = append(append(t.request[:0], known.target...), r.Payload...)
		r.Payload = t.request
	}
	return nil
}

package core

import (
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// keepaliveEvery is the interval of the server's keepalives, short enough for clients with a short
// SilenceTimeout.
const keepaliveEvery = 50 * time.Millisecond

// sendKeepalives pings the client until stop is called.  It is used while back-pressure keeps the
// server from reading, and so from answering PING. The client would otherwise declare the
// connection dead and fail its calls.  A ping that fails is also the only sign that the client has
// hung up meanwhile.
func (s *muxServer) sendKeepalives() (stop func()) {
	if !s.conn.wantsKeepalive {
		return func() {}
	}
	return s.out.Repeat(keepalivePing, keepaliveEvery, &s.calls, s.clientGone)
}

// onewayRun is a run of oneway calls during which the leader has written nothing.
type onewayRun struct {
	work  int          // bytes since the clock was read, with onewayCallWork for each call
	since wire.Instant // time of the first clock read, or of the latest keepalive; 0 at first
}

// Reading the clock costs as much as a short call, so the leader reads it only every 16 oneway
// calls, or every 64 KiB.
const (
	onewayCallWork  = 4 << 10
	onewayClockWork = 64 << 10
)

// readOneway sends keepalives during a run of oneway calls.  They have no replies, and the client's
// PING may be queued behind seconds of them.
func (s *muxServer) readOneway(r *incoming) {
	run := &s.oneways
	run.work += onewayCallWork + len(r.Payload)
	if run.work < onewayClockWork && s.async.Load() == 0 {
		return
	}
	run.work = 0
	switch now := wire.Now(); {
	case run.since == 0:
		run.since = now
	case time.Duration(now-run.since) >= keepaliveEvery && s.conn.wantsKeepalive:
		run.since = now
		_ = s.sendNotice(keepalivePing) // the calls of a client that has gone still run
	}
}

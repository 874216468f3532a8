package core

import (
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

// The limits for the asynchronous calls of a multiplexed connection.
//
// Running calls may wait for something that only their client can end, such as the next item of a
// stream.  If the leader stopped reading until they made room, it would never see the request that
// ends them.  So a call beyond a limit is refused.  The sender of a oneway call would not learn of a
// refusal, so that call waits, but only for other oneway calls.
const (
	// maxOnewayConn limits the asynchronous oneway calls of one connection.
	maxOnewayConn = 1024
	// smallRequestBytes is the size up to which a request is exempt from the connection's memory
	// limit.  Large calls then cannot crowd out requests for stream items.
	smallRequestBytes = 1 << 10
)

var (
	errTooManyCalls = errcode.Overloaded.New("this client has too many calls in flight (MaxCallsPerClient), and the call was not run")
	errTooManyBytes = errcode.Overloaded.New("the requests in flight on this connection have too many bytes (MaxMessageBytes), and the call was not run")
)

// muxLimits tracks the resources that a connection's asynchronous calls are using.
type muxLimits struct {
	bytes        wire.Budget   // memory of the requests that get a reply
	onewayBytes  wire.Budget   // memory of oneway requests
	onewayPlaces chan struct{} // semaphore for maxOnewayConn
}

// callShare records the resources that one asynchronous call has reserved.
type callShare struct {
	oneway  bool
	permits int // permits taken from the client's quota of oneway calls
	bytes   int
}

// admit reserves the resources of a call that expects a reply.  At a limit, it returns the exception
// with which to refuse the call.
func (s *muxServer) admit(r *incoming) (callShare, error) {
	c := s.conn
	if !c.quota.TryBeginAsync() {
		return callShare{}, errTooManyCalls
	}
	size := len(r.Annotations) + len(r.Payload)
	if size <= smallRequestBytes {
		return callShare{}, nil
	}
	if s.limits.bytes.TryTake(size, c.daemon.opts.MaxMessageBytes) {
		return callShare{bytes: size}, nil
	}
	// A few large requests are enough to reach this limit, so waiting is better than refusing.  But
	// the leader reads nothing while it waits, which could deadlock if running calls depend on a
	// cancellation or a stream request.
	if c.daemon.opts.CancelAbandoned || c.hasStreams() {
		c.quota.EndAsync()
		return callShare{}, errTooManyBytes
	}
	s.awaitBytes(&s.limits.bytes, size)
	return callShare{bytes: size}, nil
}

// admitOneway waits until it can reserve the resources of a oneway call.  It returns false if the
// daemon was closed.
func (s *muxServer) admitOneway(r *incoming) (callShare, bool) {
	if !s.awaitOnewayPlace() {
		return callShare{}, false
	}
	c := s.conn
	share := callShare{oneway: true, bytes: len(r.Annotations) + len(r.Payload)}
	share.permits = c.quota.BeginAsyncOneway(c.ctx)
	if !s.limits.onewayBytes.TryTake(share.bytes, c.daemon.opts.MaxMessageBytes) {
		s.awaitBytes(&s.limits.onewayBytes, share.bytes)
	}
	return share, true
}

func (s *muxServer) awaitOnewayPlace() bool {
	select {
	case s.limits.onewayPlaces <- struct{}{}:
		return true
	default:
	}
	defer s.sendKeepalives()()
	select {
	case s.limits.onewayPlaces <- struct{}{}:
		return true
	case <-s.conn.ctx.Done():
		return false
	}
}

func (s *muxServer) awaitBytes(budget *wire.Budget, n int) {
	defer s.sendKeepalives()()
	budget.Take(n, s.conn.daemon.opts.MaxMessageBytes)
}

// giveBack releases the resources of a call that has ended.
func (s *muxServer) giveBack(share callShare) {
	if share.oneway {
		s.limits.onewayBytes.Give(share.bytes)
		s.conn.quota.EndAsyncOneway(share.permits)
		<-s.limits.onewayPlaces
		return
	}
	if share.bytes > 0 {
		s.limits.bytes.Give(share.bytes)
	}
	s.conn.quota.EndAsync()
}

// refuse answers a call of a known method as not executed.
func (dp *dispatcher) refuse(r *incoming, reason error) {
	call := dp.newCall(dp.conn.ctx, r.Message, dp.conn.daemon.formats[msgpackID])
	call.info.Object, call.info.Method = r.method.object, r.method.Name
	call.observation = dp.observe(r.Size)
	call.observation.of(r.method.observer)
	call.observation.meter(call)
	start := len(dp.out)
	dp.replyError(call, r.Message, dp.conn.daemon.formats[msgpackID], reason, notExecuted)
	call.observation.report(len(dp.out) - start)
}

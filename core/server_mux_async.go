package core

import (
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/bufpool"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// maxCallsConn limits the asynchronous calls of one connection.  At the limit the leader stops
// reading.
const maxCallsConn = 1024

// asyncCall is a call that runs on a worker instead of the leader.
type asyncCall struct {
	dp      dispatcher
	s       *muxServer
	request incoming
	bytes   []byte // the request's buffer
	permits int    // taken from the client's quota of calls
	timed   bool   // its duration feeds methodSpeed
	work    func() // the method value run, allocated once
}

var asyncCalls sync.Pool

// startAsync runs a call of a known method on a worker.  It returns false if the connection has
// ended.
func (s *muxServer) startAsync(r *incoming) bool {
	if s.async.Add(1) > maxCallsConn && !s.awaitRoom() {
		s.asyncDone()
		return false
	}
	permits := s.conn.quota.BeginAsync(s.conn.ctx)
	if n, limit := len(r.Annotations)+len(r.Payload), s.conn.daemon.opts.MaxMessageBytes; !s.bytes.TryTake(n, limit) {
		stop := s.sendKeepalives()
		s.bytes.Take(n, limit)
		stop()
	}
	a, ok := asyncCalls.Get().(*asyncCall)
	if !ok {
		a = new(asyncCall)
		a.work = a.run
	}
	a.s, a.dp.conn, a.dp.result.Replacer, a.request, a.permits = s, s.conn, s.conn.daemon.replacer(), *r, permits
	a.dp.holdQuota()
	if s.conn.Holds(r.Payload) { // a large request takes the connection's buffer along
		a.bytes, s.conn.Body = s.conn.Body, nil
		a.dp.lendMemory(a.bytes)
	} else {
		a.bytes = append(append(a.bytes[:0], r.Annotations...), r.Payload...)
		a.request.Annotations, a.request.Payload = a.bytes[:len(r.Annotations)], a.bytes[len(r.Annotations):]
		if r.direct {
			from := cap(r.Payload) - cap(r.args.B) // args is a subslice of the payload
			a.request.args.B = a.request.Payload[from : from+len(r.args.B)]
		}
	}
	s.sample = s.sample*6364136223846793005 + 1442695040888963407 // Knuth, The Art of Computer Programming 2, 3.3.4
	a.timed = s.sample>>32%timedCalls == 0
	s.calls.Add(1)
	s.conn.daemon.workers.start(a.work)
	return true
}

func (a *asyncCall) run() {
	s := a.s
	defer a.release()
	defer s.conn.recoverBug(s.conn.ctx)
	var began wire.Instant
	if a.timed {
		began = wire.Now()
	}
	goesOn := a.dp.answer(s.conn.ctx, &a.request)
	if a.timed {
		a.request.method.speed.took(time.Duration(wire.Now() - began))
	}
	s.finish(&a.dp, a.dp.pack.Alone(a.dp.out, 0), !goesOn && len(a.dp.out) == 0)
}

// release returns the call's quotas and memory.  It runs even after a panic.
func (a *asyncCall) release() {
	s := a.s
	s.bytes.Give(len(a.request.Annotations) + len(a.request.Payload))
	s.conn.quota.EndAsync(a.permits)
	a.dp.releaseQuota()
	s.asyncDone()
	if a.dp.methodKeptMemory() {
		a.bytes = nil
	}
	out, bytes, work, calls, ids := bufpool.KeepSmall(a.dp.out), bufpool.KeepSmall(a.bytes), a.work, a.dp.calls, a.dp.ids
	*a = asyncCall{}
	a.dp.out, a.bytes, a.work, a.dp.calls, a.dp.ids = out, bytes, work, calls, ids
	asyncCalls.Put(a)
	s.calls.Done()
}

// finish sends the reply of an asynchronous call.
func (s *muxServer) finish(dp *dispatcher, reply []byte, fatal bool) {
	if len(reply) > 0 && s.out.SendWith(reply, dp.large, dp.cut, s.async.Load() > 1) != nil || fatal {
		s.end()
		s.conn.Socket.Close()
	}
}

// asyncDone records the end of an asynchronous call.
func (s *muxServer) asyncDone() {
	if s.async.Add(-1) == maxCallsConn {
		select {
		case s.room <- struct{}{}:
		default:
		}
	}
}

// awaitRoom waits until there are at most maxCallsConn asynchronous calls, including the one about
// to begin.  It returns false if the connection has ended.
func (s *muxServer) awaitRoom() bool {
	defer s.sendKeepalives()()
	for s.async.Load() > maxCallsConn {
		select {
		case <-s.room:
		case <-s.conn.ctx.Done():
			return false
		}
	}
	return true
}

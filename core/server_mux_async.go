package core

import (
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/bufpool"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// asyncCall is a call that runs on a worker instead of the leader.
type asyncCall struct {
	dp      dispatcher
	s       *muxServer
	request incoming
	bytes   []byte // the request's buffer
	share   callShare
	timed   bool   // its duration feeds methodSpeed
	work    func() // the method value run, allocated once
}

var asyncCalls sync.Pool

// startAsync runs a call of a known method on a worker.  share is released when the call ends.
func (s *muxServer) startAsync(r *incoming, share callShare) {
	s.async.Add(1)
	a, ok := asyncCalls.Get().(*asyncCall)
	if !ok {
		a = new(asyncCall)
		a.work = a.run
	}
	a.s, a.dp.conn, a.dp.result.Replacer, a.request, a.share = s, s.conn, s.conn.daemon.replacer(), *r, share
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
}

func (a *asyncCall) run() {
	s := a.s
	defer a.release()
	defer s.conn.recoverBug(s.conn.ctx)
	returned := false
	defer func() {
		if !returned {
			s.answerAborted(a.request.Header)
		}
	}()
	var began wire.Instant
	if a.timed {
		began = wire.Now()
	}
	goesOn := a.dp.answer(s.conn.ctx, &a.request)
	returned = true
	if a.timed {
		a.request.method.speed.took(time.Duration(wire.Now() - began))
	}
	s.finish(&a.dp, a.dp.pack.Alone(a.dp.out, 0), !goesOn && len(a.dp.out) == 0)
}

// release returns the call's quotas and memory.  It runs even after a panic.
func (a *asyncCall) release() {
	s := a.s
	s.giveBack(a.share)
	a.dp.releaseQuota()
	s.async.Add(-1)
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

// answerAborted answers a call whose goroutine has ended without a reply, so that its caller does not
// wait in vain.
func (s *muxServer) answerAborted(request wire.Header) {
	m := wire.Message{Header: request}
	dp := s.conn.newDispatcher()
	if format, ok := s.conn.serializer(m.Serializer); ok {
		aborted := python.RuntimeError.New("the call was aborted by runtime.Goexit, or by a panic that the server has logged")
		dp.replyError(dp.newCall(s.conn.ctx, m, format), m, format, aborted, nil)
	}
	s.finish(dp, dp.out, false)
}

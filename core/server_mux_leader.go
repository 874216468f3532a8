package core

import (
	"github.com/pyro-cluster/pyro-cluster/core/internal/bufpool"
	"github.com/pyro-cluster/pyro-cluster/core/internal/msgpack"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

const (
	flushReplies = 96 << 10  // bytes of replies that are written even if more requests wait; 64 replies of 1 KiB fit
	keepReplies  = 128 << 10 // capacity above which a connection gives up its reply buffer
)

// muxLeader is the state of the goroutine that reads a [muxServer]'s requests.  It reads a request,
// dispatches it, and flushes the replies when no further request is buffered.
type muxLeader struct {
	s      *muxServer
	dp     *dispatcher
	next   uint64 // number of the leader's next call; never 0
	served int    // requests since the last flush

	isCalling bool        // the leader runs a request
	request   wire.Header // the header of that request

	// detaches is set during a oneway call of a method without generated code.  If the leader is
	// replaced during that call, the connection may end without waiting for it.
	detaches bool
}

// leadState says how a leader goes on after a step.
type leadState uint8

const (
	stillLeading leadState = iota
	connEnded              // the connection must end
	replaced               // another goroutine leads, and this one must not touch the connection's reading half
)

func (s *muxServer) newLeader(next uint64) *muxLeader {
	return &muxLeader{s: s, dp: s.conn.newDispatcher(), next: next}
}

// run serves requests until the connection ends or another goroutine leads.  It waits for bytes
// here, not in serveBuffered, so that the collector can shrink the stack of an idle connection.
func (l *muxLeader) run() {
	s, c := l.s, l.s.conn
	defer c.recoverBug(c.ctx)
	state := connEnded
	defer func() {
		switch {
		case state == replaced:
		case l.isCalling: // the method has called runtime.Goexit, which must not fail the other calls
			s.takeOver(l.next - 1)
			s.answerAborted(l.request)
			l.endReplaced()
		default:
			s.end()
		}
	}()
	// Flush first: a new leader inherits unwritten replies, which would never be sent if no further
	// request came.
	for state = l.flush(); state == stillLeading; {
		if c.In.Buffered() == 0 && len(s.packed) == 0 {
			c.Trim()
			if err := c.wait(); err != nil && s.outlasts(err) {
				continue
			} else if err != nil {
				return
			}
		}
		state = l.serveBuffered()
	}
}

// serveBuffered serves requests as long as there are buffered bytes.  Every call pays for read and
// dispatch, so work that can wait until the replies are written belongs in flush.
func (l *muxLeader) serveBuffered() leadState {
	s, c := l.s, l.s.conn
	var r incoming
	for {
		if len(s.packed) == 0 && !c.HasRequest() { // the next read may block
			if state := l.flush(); state != stillLeading || c.In.Buffered() == 0 {
				return state
			}
		}
		state := stillLeading
		if isRequest, err := l.read(&r); err != nil {
			state = l.reject(err)
		} else if isRequest {
			state = l.dispatch(&r)
		}
		if state == stillLeading && (l.dp.large != nil || len(l.dp.out) >= flushReplies) {
			state = l.flush()
		}
		if state != stillLeading {
			return state
		}
	}
}

// read makes r the next request, and looks its method up.  isRequest is false if it has read a
// cancellation, or a packed message, whose calls the following reads return.
func (l *muxLeader) read(r *incoming) (isRequest bool, err error) {
	s, c := l.s, l.s.conn
	if len(s.packed) > 0 {
		return true, s.nextPacked(l.dp, r)
	}
	if !c.TakeAhead(&r.Message) {
		if r.Message, err = c.ReadStarted(); err != nil {
			return false, err
		}
	}
	if c.packs && r.Flags&wire.FlagPacked != 0 && r.Type == wire.MsgInvoke {
		if err = wire.CheckPacked(r.Payload); err == nil {
			s.packed = r.Payload
		}
		return false, err
	}
	if s.callers != nil && isCancellation(&r.Message) {
		s.callers.giveUp(r.Seq)
		return false, nil
	}
	l.dp.find(r)
	return true, nil
}

// reject answers an unreadable request with an exception, or ends the connection if it cannot skip
// the request.
func (l *muxLeader) reject(err error) leadState {
	l.s.conn.logBad(err)
	if !l.dp.answerUnread(err) {
		return connEnded
	}
	return stillLeading
}

// dispatch runs a request: on a worker if its method is known to be slow, and otherwise on this
// goroutine, with the reply appended to the dispatcher's buffer.
func (l *muxLeader) dispatch(r *incoming) leadState {
	s, c, dp := l.s, l.s.conn, l.dp
	l.served++
	outlives := false // the call may outlive the connection
	if r.Flags&wire.FlagOneway != 0 {
		s.readOneway(r)
		outlives = r.method != nil && r.method.Direct == nil
	}
	if s.callers != nil {
		r.waiting = s.callers.add(r)
	}
	detaches := outlives && r.direct
	if r.method != nil && !detaches && !r.method.speed.isShort() && !r.method.closesStream {
		return l.delegate(r)
	}
	alone := len(s.packed) == 0 // no other call shares the request's memory
	if alone && len(r.Payload) >= wire.LargeBytes {
		dp.lendMemory(c.MemoryOf(r.Payload))
		dp.holdQuota()
	}
	start := len(dp.out)
	l.detaches, s.detaches = detaches, detaches
	number := l.beginCall(r.method)
	l.isCalling, l.request = true, r.Header
	goesOn := dp.answer(c.ctx, r)
	l.isCalling = false
	fatal := !goesOn && len(dp.out) == start // an exception reply never ends a multiplexed connection
	// The swap fails if the watchdog has started a new leader during the call.  This goroutine must
	// then stop reading.
	if !s.running.CompareAndSwap(number, 0) {
		// The new leader has the earlier replies, so only this one is left to send.
		dp.cut -= start
		s.finish(dp, dp.pack.Alone(dp.out, start), fatal)
		l.endReplaced()
		return replaced
	}
	l.detaches = false
	if detaches {
		r.method.speed.ranOneway()
	}
	dp.pack.Seal(dp.out)
	if alone && r.Size > wire.LargeBytes {
		if dp.methodKeptMemory() {
			c.Body = nil
		}
		dp.lendMemory(nil)
		c.Trim()
	}
	dp.releaseQuota()
	if fatal {
		s.out.Send(dp.out, nil, 0)
		return connEnded
	}
	// Such oneway calls can run inline only on a goroutine that may outlive the connection.  The
	// connection's own goroutine may not, so it hands over to a new leader.
	if outlives && !dp.detachable {
		s.calls.Add(1)
		s.startLeader(l.next, dp.out)
		return replaced
	}
	return stillLeading
}

// endReplaced releases what the last call of a replaced leader has held.
func (l *muxLeader) endReplaced() {
	l.dp.releaseQuota()
	if !l.detaches {
		l.s.async.Add(-1)
	}
}

// delegate gives a call to a worker, or refuses it at a limit.
func (l *muxLeader) delegate(r *incoming) leadState {
	s := l.s
	if r.Flags&wire.FlagOneway != 0 {
		share, ok := s.admitOneway(r)
		if !ok {
			return connEnded
		}
		s.startAsync(r, share)
		return stillLeading
	}
	if share, refusal := s.admit(r); refusal != nil {
		l.dp.refuse(r, refusal)
	} else {
		s.startAsync(r, share)
	}
	return stillLeading
}

// beginCall shows the watchdog that a method is about to run, and returns the number of the call.
// Until this goroutine has swapped s.running back to 0, another one may take over all that belongs
// to the leader.
func (l *muxLeader) beginCall(m *method) (number uint64) {
	s, out := l.s, l.dp.out
	if len(out) > 0 || len(s.done) > 0 {
		s.done = out[:len(out):len(out)]
	}
	if s.current != m {
		s.current = m
	}
	number = l.next
	l.next++
	s.running.Store(number)
	if !s.isWatched() {
		s.conn.daemon.watchdog.add(&s.leaderStatus)
	}
	return number
}

// flush writes the replies to the requests that were served since the last flush.
func (l *muxLeader) flush() leadState {
	s, c, dp, served := l.s, l.s.conn, l.dp, l.served
	l.served = 0
	c.In.Calls += served
	s.next.Requests += served
	if s.next.Requests >= aloneCalls {
		s.next = wire.PollNext{Busy: true, Alone: c.isAlone(), InRow: s.next.InRow}
	}
	if len(dp.out) == 0 {
		return stillLeading
	}
	if s.out.Send(dp.out, dp.large, dp.cut) != nil {
		return connEnded
	}
	dp.out = dp.out[:0]
	if cap(dp.out) > keepReplies {
		dp.out = bufpool.KeepLarge(dp.out)
	}
	dp.large, dp.pack, s.oneways = nil, wire.Packer{}, onewayRun{}
	if s.pollsAfter(served) && len(s.packed) == 0 && !c.isDraining() {
		c.In.Poll() // the next request may come soon
	}
	return stillLeading
}

// nextPacked makes r the next call of the current packed message.  A [wire.UnreadError] fails only
// that call.
func (s *muxServer) nextPacked(dp *dispatcher, r *incoming) error {
	number, rest, err := wire.CutCall(s.packed, &r.Message)
	s.packed = rest
	if err != nil {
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
	dp.accept(r, known, r.Payload)
	if !r.direct { // the slow path needs an unpacked request
		dp.request = append(append(dp.request[:0], known.target...), r.Payload...)
		r.Payload = dp.request
	}
	return nil
}

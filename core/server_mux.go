package core

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/bufpool"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// maxCallsConn is how many calls of a connection run at once beside the goroutine that leads;
// beyond it the next one waits, and all behind it.
const maxCallsConn = 1024

const (
	flushReplies = 96 << 10  // replies are written when there are so many bytes, even if more requests wait: 64 of 1 KiB go together
	keepReplies  = 128 << 10 // a buffer for replies that grew past this is not kept by its connection
)

// muxServer serves a connection on which clients make many calls at once.
//
// One goroutine at a time leads (Leader/Followers, see DESIGN.md): it reads requests, runs their
// methods itself and writes replies in batches, which is by far the fastest for short methods. When
// a method takes long, the daemon's watchdog hands the lead to another goroutine, and the first one
// only finishes that call. From then on the method runs on goroutines of its own, until it is short
// again.
type muxServer struct {
	conn   *serverConn
	out    wire.Combiner
	calls  sync.WaitGroup // goroutines that lead or run methods
	next   wire.PollNext  // belongs to the leader
	async  atomic.Int32   // calls beside the leading goroutine, also those that it left
	room   chan struct{}  // gets a token when beside is maxCallsConn again
	bytes  wire.Budget    // of the requests of those calls
	sample uint64         // a random number for each call beside, so that any order of methods is measured; belongs to the leader

	packed  []byte   // the rest of the packed message that is being served; belongs to the leader
	methods []target // by their numbers in packed messages; belongs to the leader

	leaderStatus
	done    []byte        // replies of the leading goroutine that are to be written; set before running
	current *method       // of the call; nil if that is not known; set before running
	ended   chan struct{} // closed when nobody reads any more
	once    sync.Once
}

func newMuxServer(c *serverConn) *muxServer {
	s := &muxServer{conn: c, room: make(chan struct{}, 1), ended: make(chan struct{})}
	s.out.Init(c.Conn)
	s.onStall = s.takeOver
	s.conn.In.UseSocket()
	return s
}

// serve returns when the connection has ended and none of its calls runs.
func (s *muxServer) serve() {
	s.lead(s.conn.newDispatcher(), 1)
	<-s.ended
	s.conn.daemon.watchdog.remove(&s.leaderStatus) // from here on nobody takes the lead, so that calls only become fewer
	s.calls.Wait()
}

// end makes serve return once all calls have been answered, even those that wait for items which
// nobody takes any more.
func (s *muxServer) end() {
	s.once.Do(func() {
		close(s.ended)
		s.conn.daemon.streams.leave(&s.conn.streams)
	})
}

// lead serves requests until the connection ends or another goroutine leads.  Calls are numbered
// from next on.  While it waits, it needs little of its stack, which the collector halves then.
func (s *muxServer) lead(t *dispatcher, next uint64) {
	defer s.conn.recoverBug(s.conn.ctx)
	leads := true
	defer func() {
		if leads {
			s.end()
		}
	}()
	// A goroutine that takes over has replies to write, and no further request need come.
	for goesOn := s.flush(t, 0); goesOn; {
		if s.conn.In.Buffered() == 0 && len(s.packed) == 0 {
			s.conn.Trim()
			if err := s.conn.wait(); err != nil && s.isWaitedFor(err) {
				continue
			} else if err != nil {
				return
			}
		}
		next, leads, goesOn = s.serveBuffered(t, next)
	}
}

// serveBuffered serves requests as long as there are bytes that were read ahead. It returns the
// number of the next call, whether the goroutine still leads, and whether the connection goes on.
//
// Each step here is paid for by every call. What can wait until the replies are written is in
// flush.
func (s *muxServer) serveBuffered(t *dispatcher, number uint64) (next uint64, leads, goesOn bool) {
	served := 0 // requests since the last flush
	var r incoming
	for ; ; number++ {
		var err error
		if len(s.packed) > 0 {
			err = s.nextPacked(t, &r)
		} else {
			if !s.conn.TakeAhead(&r.Message) {
				if !s.conn.HasRequest() {
					if !s.flush(t, served) {
						return number, true, false
					}
					served = 0
					if s.conn.In.Buffered() == 0 {
						return number, true, true
					}
				}
				r.Message, err = s.conn.ReadStarted()
			}
			if s.conn.packs && err == nil && r.Flags&wire.FlagPacked != 0 && r.Type == wire.MsgInvoke {
				if err = wire.CheckPacked(r.Payload); err == nil {
					s.packed = r.Payload
					continue
				}
			}
			t.find(&r)
		}
		if err != nil {
			s.conn.logBad(err)
			if !t.answerUnread(err) {
				return number, true, false
			}
			continue
		}
		served++
		if r.method != nil && !r.method.speed.isShort() {
			if !s.startAsync(&r) {
				return number, true, false
			}
			continue
		}
		alone := len(s.packed) == 0 // or else the memory of the request has others, too
		if alone && len(r.Payload) >= wire.LargeBytes {
			t.lendMemory(s.conn.MemoryOf(r.Payload))
			t.holdQuota()
		}
		start := len(t.out)
		s.beginCall(t, r.method, number)
		goesOn := t.answer(s.conn.ctx, &r)
		fatal := !goesOn && len(t.out) == start // an exception ends nothing here, whatever its class
		if !s.running.CompareAndSwap(number, 0) {
			t.cut -= start
			s.finish(t, t.pack.Alone(t.out, start), fatal)
			t.releaseQuota()
			s.asyncDone()
			return number, false, false
		}
		t.pack.Seal(t.out)
		if alone && r.Size > wire.LargeBytes {
			if t.methodKeptMemory() {
				s.conn.Body = nil
			}
			t.lendMemory(nil)
			s.conn.Trim()
		}
		if t.taken > 0 {
			t.releaseQuota()
		}
		if fatal {
			s.out.Send(t.out, nil, 0)
			return number, true, false
		}
		if t.large != nil || len(t.out) >= flushReplies {
			if !s.flush(t, served) {
				return number, true, false
			}
			served = 0
		}
	}
}

// beginCall is called before a method runs. From then on another goroutine may take the lead, and with
// it all that belongs to s, until this one has set Running back.
func (s *muxServer) beginCall(t *dispatcher, m *method, number uint64) {
	if len(t.out) > 0 || len(s.done) > 0 {
		s.done = t.out[:len(t.out):len(t.out)]
	}
	if s.current != m {
		s.current = m
	}
	s.running.Store(number)
	if !s.isWatched() {
		s.conn.daemon.watchdog.add(&s.leaderStatus)
	}
}

// flush writes the replies to the requests that were served since the last time; false means that
// the connection has ended.
func (s *muxServer) flush(t *dispatcher, served int) bool {
	s.conn.In.Calls += served
	if s.next.Requests += served; s.next.Requests >= aloneCalls {
		s.next = wire.PollNext{Busy: true, Alone: s.conn.isAlone(), InRow: s.next.InRow}
	}
	if len(t.out) == 0 {
		return true
	}
	if s.out.Send(t.out, t.large, t.cut) != nil {
		return false
	}
	if t.out = t.out[:0]; cap(t.out) > keepReplies {
		t.out = bufpool.KeepLarge(t.out)
	}
	t.large, t.pack = nil, wire.Packer{}
	if s.pollsAfter(served) && len(s.packed) == 0 && !s.conn.daemon.draining.Load() {
		s.conn.In.Poll() // the next request may come soon
	}
	return true
}

// pollsAfter reports whether the next request is to be polled for after this number of replies that
// were written together.
func (s *muxServer) pollsAfter(replies int) bool {
	if replies != 1 {
		s.crowd()
	}
	return s.next.After(replies, s.async.Load() > 0)
}

// crowd tells the watchdog that calls may wait for each other.
func (s *muxServer) crowd() {
	if !s.crowded.Load() {
		s.crowded.Store(true)
	}
}

// isWaitedFor reports whether an error is that of a client which is idle because it waits for its
// calls.
func (s *muxServer) isWaitedFor(err error) bool {
	return wire.IsTimeout(err) && s.async.Load() > 0 && s.conn.In.Buffered() == 0 && !s.conn.daemon.draining.Load()
}

// finish sends the reply of a call beside the leading goroutine.
func (s *muxServer) finish(t *dispatcher, reply []byte, fatal bool) {
	if len(reply) > 0 && s.out.SendWith(reply, t.large, t.cut, s.async.Load() > 1) != nil || fatal {
		s.end()
		s.conn.Socket.Close()
	}
}

// asyncDone is called when a call beside the leading goroutine has ended.
func (s *muxServer) asyncDone() {
	if s.async.Add(-1) == maxCallsConn {
		select {
		case s.room <- struct{}{}:
		default:
		}
	}
}

// awaitRoom waits until there are no more than maxCallsConn calls, with the one that is about to
// begin; false means that the connection has ended.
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

// keepaliveEvery is how often a client learns that the server lives: often enough for clients with a
// short SilenceTimeout.
const keepaliveEvery = 50 * time.Millisecond

// sendKeepalives tells the client that the server lives while nothing is read from the connection, not
// even PING, as too much is under way.  The client would take the connection for dead otherwise,
// and give up calls that run.
func (s *muxServer) sendKeepalives() (stop func()) {
	if !s.conn.wantsKeepalive {
		return func() {}
	}
	return s.out.Repeat(keepalivePing, keepaliveEvery, &s.calls)
}

// takeOver has another goroutine lead while the one that led runs a call that takes long.
func (s *muxServer) takeOver(number uint64) {
	if !s.running.CompareAndSwap(number, 0) {
		return
	}
	if s.current != nil {
		s.current.speed.tookLong()
	}
	// The call may still read what it was sent: that memory is left to it.
	s.conn.In, s.conn.Body = s.conn.In.Split(), nil
	t := s.conn.newDispatcher()
	t.out = append(t.out, s.done...)
	s.async.Add(1) // the call
	s.calls.Go(func() { s.conn.daemon.runMarked(func() { s.lead(t, number+1) }) })
}

// asyncCall is a call on a goroutine of its own.
type asyncCall struct {
	dp      dispatcher
	s       *muxServer
	request incoming
	bytes   []byte // memory of the message
	permits int    // among the client's calls
	timed   bool   // for the method's pace
	work    func() // run, allocated once
}

var asyncCalls sync.Pool

// startAsync runs a call of a known method on a goroutine of its own; false means that the connection
// has ended.
func (s *muxServer) startAsync(r *incoming) bool {
	if s.async.Add(1) > maxCallsConn && !s.awaitRoom() {
		s.asyncDone()
		return false
	}
	place := s.conn.quota.BeginAsync(s.conn.ctx)
	if n, limit := len(r.Annotations)+len(r.Payload), s.conn.daemon.opts.MaxMessageBytes; !s.bytes.TryTake(n, limit) {
		stop := s.sendKeepalives()
		s.bytes.Take(n, limit)
		stop()
	}
	j, ok := asyncCalls.Get().(*asyncCall)
	if !ok {
		j = new(asyncCall)
		j.work = j.run
	}
	j.s, j.dp.conn, j.dp.result.Replacer, j.request, j.permits = s, s.conn, s.conn.daemon.replacer(), *r, place
	j.dp.holdQuota()
	if s.conn.Holds(r.Payload) { // a large one goes with its memory
		j.bytes, s.conn.Body = s.conn.Body, nil
		j.dp.lendMemory(j.bytes)
	} else {
		j.bytes = append(append(j.bytes[:0], r.Annotations...), r.Payload...)
		j.request.Annotations, j.request.Payload = j.bytes[:len(r.Annotations)], j.bytes[len(r.Annotations):]
		if r.direct {
			from := cap(r.Payload) - cap(r.args.B) // one is a part of the other
			j.request.args.B = j.request.Payload[from : from+len(r.args.B)]
		}
	}
	s.sample = s.sample*6364136223846793005 + 1442695040888963407 // Knuth, The Art of Computer Programming 2, 3.3.4
	j.timed = s.sample>>32%timedCalls == 0
	s.calls.Add(1)
	s.conn.daemon.workers.start(j.work)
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

// release is called when the call has ended, even with a bug's panic.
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

// sendNotice sends a notice to the client.
func (s *muxServer) sendNotice(notice []byte) error { return s.out.Send(notice, nil, 0) }

// announceDrain tells the client that the daemon shuts down.
func (c *serverConn) announceDrain() {
	notice, err := wire.AppendMessage(nil, wire.Header{Type: wire.MsgResult, Serializer: msgpackID, Seq: wire.NoticeSeq}, Annotations{wire.AnnotationDrain: nil}, nil)
	if err == nil {
		(*c.sendNotice.Load())(notice) // a client that is gone need not know
	}
}

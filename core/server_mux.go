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
	*serverConn
	out    wire.Combiner
	calls  sync.WaitGroup // goroutines that lead or run methods
	next   wire.PollNext  // belongs to the leader
	beside atomic.Int32   // calls beside the leading goroutine, also those that it left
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
	s := &muxServer{serverConn: c, room: make(chan struct{}, 1), ended: make(chan struct{})}
	s.out.Init(c.Conn)
	s.onStall = s.takeOver
	s.In.UseSocket()
	return s
}

// serve returns when the connection has ended and none of its calls runs.
func (s *muxServer) serve() {
	s.lead(s.newTurn(), 1)
	<-s.ended
	s.d.watchdog.remove(&s.leaderStatus) // from here on nobody takes the lead, so that calls only become fewer
	s.calls.Wait()
}

// end makes serve return once all calls have been answered, even those that wait for items which
// nobody takes any more.
func (s *muxServer) end() {
	s.once.Do(func() {
		close(s.ended)
		s.d.streams.leave(&s.streams)
	})
}

// lead serves requests until the connection ends or another goroutine leads.  Calls are numbered
// from next on.  While it waits, it needs little of its stack, which the collector halves then.
func (s *muxServer) lead(t *turn, next uint64) {
	defer s.recoverBug(s.ctx)
	leads := true
	defer func() {
		if leads {
			s.end()
		}
	}()
	// A goroutine that takes over has replies to write, and no further request need come.
	for goesOn := s.flush(t, 0); goesOn; {
		if s.In.Buffered() == 0 && len(s.packed) == 0 {
			s.Trim()
			if err := s.wait(); err != nil && s.isWaitedFor(err) {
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
func (s *muxServer) serveBuffered(t *turn, number uint64) (next uint64, leads, goesOn bool) {
	served := 0 // requests since the last flush
	var r incoming
	for ; ; number++ {
		var err error
		if len(s.packed) > 0 {
			err = s.nextPacked(t, &r)
		} else {
			if !s.TakeAhead(&r.Message) {
				if !s.HasRequest() {
					if !s.flush(t, served) {
						return number, true, false
					}
					served = 0
					if s.In.Buffered() == 0 {
						return number, true, true
					}
				}
				r.Message, err = s.ReadStarted()
			}
			if s.packs && err == nil && r.Flags&wire.FlagPacked != 0 && r.Type == wire.MsgInvoke {
				if err = wire.CheckPacked(r.Payload); err == nil {
					s.packed = r.Payload
					continue
				}
			}
			t.find(&r)
		}
		if err != nil {
			s.logBad(err)
			if !t.answerUnread(err) {
				return number, true, false
			}
			continue
		}
		served++
		if r.method != nil && !r.method.pace.isShort() {
			if !s.start(&r) {
				return number, true, false
			}
			continue
		}
		alone := len(s.packed) == 0 // or else the memory of the request has others, too
		if alone && len(r.Payload) >= wire.LargeBytes {
			t.lend(s.MemoryOf(r.Payload))
			t.hold()
		}
		start := len(t.out)
		s.begin(t, r.method, number)
		goesOn := t.answer(s.ctx, &r)
		fatal := !goesOn && len(t.out) == start // an exception ends nothing here, whatever its class
		if !s.running.CompareAndSwap(number, 0) {
			t.cut -= start
			s.finish(t, t.pack.Alone(t.out, start), fatal)
			t.free()
			s.left()
			return number, false, false
		}
		t.pack.Seal(t.out)
		if alone && r.Size > wire.LargeBytes {
			if t.given() {
				s.Body = nil
			}
			t.lend(nil)
			s.Trim()
		}
		if t.taken > 0 {
			t.free()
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

// begin is called before a method runs. From then on another goroutine may take the lead, and with
// it all that belongs to s, until this one has set Running back.
func (s *muxServer) begin(t *turn, m *method, number uint64) {
	if len(t.out) > 0 || len(s.done) > 0 {
		s.done = t.out[:len(t.out):len(t.out)]
	}
	if s.current != m {
		s.current = m
	}
	s.running.Store(number)
	if !s.isWatched() {
		s.d.watchdog.add(&s.leaderStatus)
	}
}

// flush writes the replies to the requests that were served since the last time; false means that
// the connection has ended.
func (s *muxServer) flush(t *turn, served int) bool {
	s.In.Calls += served
	if s.next.Requests += served; s.next.Requests >= aloneCalls {
		s.next = wire.PollNext{Busy: true, Alone: s.isAlone(), InRow: s.next.InRow}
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
	if s.pollsAfter(served) && len(s.packed) == 0 && !s.d.draining.Load() {
		s.In.Poll() // the next request may come soon
	}
	return true
}

// pollsAfter reports whether the next request is to be polled for after this number of replies that
// were written together.
func (s *muxServer) pollsAfter(replies int) bool {
	if replies != 1 {
		s.crowd()
	}
	return s.next.After(replies, s.beside.Load() > 0)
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
	return wire.IsTimeout(err) && s.beside.Load() > 0 && s.In.Buffered() == 0 && !s.d.draining.Load()
}

// finish sends the reply of a call beside the leading goroutine.
func (s *muxServer) finish(t *turn, reply []byte, fatal bool) {
	if len(reply) > 0 && s.out.SendWith(reply, t.large, t.cut, s.beside.Load() > 1) != nil || fatal {
		s.end()
		s.Socket.Close()
	}
}

// left is called when a call beside the leading goroutine has ended.
func (s *muxServer) left() {
	if s.beside.Add(-1) == maxCallsConn {
		select {
		case s.room <- struct{}{}:
		default:
		}
	}
}

// awaitRoom waits until there are no more than maxCallsConn calls, with the one that is about to
// begin; false means that the connection has ended.
func (s *muxServer) awaitRoom() bool {
	defer s.giveSigns()()
	for s.beside.Load() > maxCallsConn {
		select {
		case <-s.room:
		case <-s.ctx.Done():
			return false
		}
	}
	return true
}

// signEvery is how often a client learns that the server lives: often enough for clients with a
// short SilenceTimeout.
const signEvery = 50 * time.Millisecond

// giveSigns tells the client that the server lives while nothing is read from the connection, not
// even PING, as too much is under way.  The client would take the connection for dead otherwise,
// and give up calls that run.
func (s *muxServer) giveSigns() (stop func()) {
	if !s.wantsSigns {
		return func() {}
	}
	return s.out.Repeat(signOfLife, signEvery, &s.calls)
}

// takeOver has another goroutine lead while the one that led runs a call that takes long.
func (s *muxServer) takeOver(number uint64) {
	if !s.running.CompareAndSwap(number, 0) {
		return
	}
	if s.current != nil {
		s.current.pace.tookLong()
	}
	// The call may still read what it was sent: that memory is left to it.
	s.In, s.Body = s.In.Split(), nil
	t := s.newTurn()
	t.out = append(t.out, s.done...)
	s.beside.Add(1) // the call
	s.calls.Go(func() { s.d.inside(func() { s.lead(t, number+1) }) })
}

// job is a call on a goroutine of its own.
type job struct {
	turn
	s       *muxServer
	request incoming
	bytes   []byte // memory of the message
	place   int    // among the client's calls
	timed   bool   // for the method's pace
	work    func() // run, allocated once
}

var jobs sync.Pool

// start runs a call of a known method on a goroutine of its own; false means that the connection
// has ended.
func (s *muxServer) start(r *incoming) bool {
	if s.beside.Add(1) > maxCallsConn && !s.awaitRoom() {
		s.left()
		return false
	}
	place := s.share.BeginBeside(s.ctx)
	if n, limit := len(r.Annotations)+len(r.Payload), s.d.opts.MaxMessageBytes; !s.bytes.TryTake(n, limit) {
		stop := s.giveSigns()
		s.bytes.Take(n, limit)
		stop()
	}
	j, ok := jobs.Get().(*job)
	if !ok {
		j = new(job)
		j.work = j.run
	}
	j.s, j.serverConn, j.result.Replacer, j.request, j.place = s, s.serverConn, s.d.replacer(), *r, place
	j.hold()
	if s.Holds(r.Payload) { // a large one goes with its memory
		j.bytes, s.Body = s.Body, nil
		j.lend(j.bytes)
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
	s.d.workers.start(j.work)
	return true
}

func (j *job) run() {
	s := j.s
	defer j.release()
	defer s.recoverBug(s.ctx)
	var began wire.Instant
	if j.timed {
		began = wire.Now()
	}
	goesOn := j.answer(s.ctx, &j.request)
	if j.timed {
		j.request.method.pace.took(time.Duration(wire.Now() - began))
	}
	s.finish(&j.turn, j.pack.Alone(j.out, 0), !goesOn && len(j.out) == 0)
}

// release is called when the call has ended, even with a bug's panic.
func (j *job) release() {
	s := j.s
	s.bytes.Give(len(j.request.Annotations) + len(j.request.Payload))
	s.share.EndBeside(j.place)
	j.free()
	s.left()
	if j.given() {
		j.bytes = nil
	}
	out, bytes, work, calls, ids := bufpool.KeepSmall(j.out), bufpool.KeepSmall(j.bytes), j.work, j.calls, j.ids
	*j = job{}
	j.out, j.bytes, j.work, j.calls, j.ids = out, bytes, work, calls, ids
	jobs.Put(j)
	s.calls.Done()
}

// tell sends a notice to the client.
func (s *muxServer) tell(notice []byte) error { return s.out.Send(notice, nil, 0) }

// announceDrain tells the client that the daemon shuts down.
func (c *serverConn) announceDrain() {
	notice, err := wire.AppendMessage(nil, wire.Header{Type: wire.MsgResult, Serializer: msgpackID, Seq: wire.NoticeSeq}, Annotations{wire.AnnotationDrain: nil}, nil)
	if err == nil {
		(*c.tell.Load())(notice) // a client that is gone need not know
	}
}

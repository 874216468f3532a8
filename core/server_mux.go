package core

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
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
	s.newLeader(1).run()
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
	l := s.newLeader(number + 1)
	l.dp.out = append(l.dp.out, s.done...)
	s.async.Add(1) // the call
	s.calls.Go(func() { s.conn.daemon.runMarked(l.run) })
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

package core

import (
	"sync"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// muxServer is the server's end of a multiplexed connection.
//
// One goroutine at a time is the leader (Leader/Followers, see DESIGN.md and [muxLeader]).  It
// reads requests, runs their methods itself and writes replies in batches, which is by far the
// fastest way for short methods.  If a method is slow, the daemon's [watchdog] starts a new leader,
// and the old one only finishes that call.  The method then runs asynchronously, on workers, until
// it is short again.
type muxServer struct {
	conn   *serverConn
	out    wire.Combiner
	calls  sync.WaitGroup // goroutines that lead or run methods
	next   wire.PollNext  // belongs to the leader
	async  atomic.Int32   // calls on workers and on replaced leaders
	limits muxLimits
	sample uint64 // random state for choosing calls to time, so that no call pattern evades it; belongs to the leader

	packed  []byte      // the rest of the packed message that is being served; belongs to the leader
	methods []target    // indexed by method number in packed messages; belongs to the leader
	oneways onewayRun   // belongs to the leader
	callers *muxCallers // nil without CancelAbandoned

	leaderStatus
	done     []byte        // the leader's unwritten replies, for its successor; set before running
	current  *method       // method of the leader's call, or nil if unknown; set before running
	detaches bool          // see [muxLeader]; set before running
	ended    chan struct{} // closed when nobody reads any more
	once     sync.Once
}

func newMuxServer(c *serverConn) *muxServer {
	s := &muxServer{conn: c, ended: make(chan struct{})}
	s.limits.onewayPlaces = make(chan struct{}, maxOnewayConn)
	if c.daemon.opts.CancelAbandoned {
		s.callers = newMuxCallers()
	}
	s.out.Init(c.Conn)
	s.onStall = s.takeOver
	s.conn.In.UseSocket()
	return s
}

// serve returns when the connection has ended and none of its calls runs.
func (s *muxServer) serve() {
	defer s.awaitEnd() // deferred, because a method may end this goroutine with runtime.Goexit
	s.newLeader(1).run()
}

func (s *muxServer) awaitEnd() {
	<-s.ended
	// Leave the watchdog first.  Otherwise it could start a new leader, and add to s.calls during
	// the Wait.
	s.conn.daemon.watchdog.remove(&s.leaderStatus)
	s.calls.Wait()
}

// end lets serve return once all calls have finished.
func (s *muxServer) end() {
	s.once.Do(func() {
		close(s.ended)
		s.clientGone()
	})
}

// clientGone ends the calls that would otherwise wait for a client that has hung up.
func (s *muxServer) clientGone() {
	if s.callers != nil {
		s.callers.hangUp()
	}
	s.conn.daemon.streams.leave(&s.conn.streams)
}

// pollsAfter reports whether to poll for the next request after a write of that many replies.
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

// outlasts reports whether the leader keeps reading after err.  It ignores a read timeout while
// calls are running, because their client is still waiting and its PINGs need answers.
func (s *muxServer) outlasts(err error) bool {
	return wire.IsTimeout(err) && s.async.Load() > 0 && s.conn.In.Buffered() == 0
}

// takeOver starts a new leader if the current one is still running the call with that number.
func (s *muxServer) takeOver(number uint64) {
	if !s.running.CompareAndSwap(number, 0) {
		return
	}
	if s.detaches {
		s.current.speed.stalledOneway()
	} else if s.current != nil {
		s.current.speed.tookLong()
	}
	// The slow call may still read its request, so it keeps the old buffers.
	s.conn.In, s.conn.Body = s.conn.In.Split(), nil
	if !s.detaches { // otherwise the new leader takes the place of the old one in s.calls
		s.async.Add(1) // the slow call now counts as asynchronous
		s.calls.Add(1)
	}
	s.startLeader(number+1, s.done)
}

// startLeader starts a leader that inherits unwritten replies.  The caller has counted it in s.calls.
func (s *muxServer) startLeader(next uint64, replies []byte) {
	l, d := s.newLeader(next), s.conn.daemon
	l.dp.out, l.dp.detachable = append(l.dp.out, replies...), true
	d.running.Go(func() {
		defer func() {
			if !l.detaches {
				s.calls.Done()
			}
		}()
		d.runMarked(l.run)
	})
}

// sendNotice sends a notice to the client.
func (s *muxServer) sendNotice(notice []byte) error { return s.out.Send(notice, nil, 0) }

package core

import (
	"context"
	"runtime"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// replyReader reads the replies of a multiplexed connection and wakes their callers.  It belongs to
// the goroutine that leads (Leader/Followers, see DESIGN.md).
type replyReader struct {
	*wire.ReplyReader
	m        *muxConn
	answered []*slot // calls that have their replies, and whose callers are still to be woken

	interrupt readInterrupter // cancels the read of a caller that is the leader
	send      func()          // m.push; nil with TLS

	waking sync.WaitGroup // the callers of a wave that have not run yet
	rest   int            // number of steps for which waves stay disabled
}

// Expected implements [wire.Calls], as the next two methods do.
func (r *replyReader) Expected(seq uint16) *wire.Reply {
	if slots := *r.m.slots.Load(); int(seq) < len(slots) {
		if state := slots[seq].state.Load(); state == slotWaiting || state == slotAbandoned {
			return &slots[seq].Reply
		}
	}
	return nil
}

func (r *replyReader) Answered(seq uint16) {
	s := (*r.m.slots.Load())[seq]
	r.m.confirm(s)
	if !r.m.pushes {
		r.m.received.Store(s.start)
	}
	// The stream is counted before inflight drops.  Otherwise a retired connection would look idle
	// in between, and could be closed.
	if s.Head.Flags&wire.FlagItemStream != 0 {
		r.m.streams.Add(1)
	}
	left := r.m.inflight.Add(-1)
	if s.state.CompareAndSwap(slotWaiting, slotEnded) {
		r.answered = append(r.answered, s)
	} else if s.state.Load() == slotAbandoned { // any other state means that the connection has failed
		r.dropStream(s)
		r.m.abandoned.Add(-1)
		r.m.freeSlot(s)
	}
	if left == 0 {
		r.m.endIfRetired()
	}
}

func (r *replyReader) Draining() {
	r.m.noteDrain()
	r.m.retire()
}

// dropStream closes a stream whose caller has given up.  It uses a goroutine, because the leader
// must not block on a write.
func (r *replyReader) dropStream(s *slot) {
	if s.Head.Flags&wire.FlagItemStream == 0 {
		return
	}
	var reply wire.Message
	err := r.m.message(s, &reply)
	if id, ok := reply.Annotation(wire.AnnotationStream); err == nil && ok {
		go (&Stream{c: r.m, id: string(id)}).drop() // ends with the connection at the latest
	} else {
		r.m.streams.Add(-1)
	}
}

// tryLeadAndWriteLocked gives a lone caller both the read and the write token, if they are free.
// The caller then writes its request from inside its read.  That saves one system call: the first
// read, which would find no reply yet.
func (r *replyReader) tryLeadAndWriteLocked() bool {
	m := r.m
	if r.send == nil || len(m.out) > maxInlineWrite || m.flushing.Load() || !m.leading.CompareAndSwap(false, true) {
		return false
	}
	m.flushing.Store(true)
	return true
}

// leadUntil reads until the call of s has ended or ctx has, and then hands over.  send, if not nil,
// writes the request first.
func (r *replyReader) leadUntil(ctx context.Context, s *slot, send func()) {
	defer r.handOver()
	if isCancelable(ctx) {
		r.interrupt.begin(ctx)
		defer r.interrupt.end()
	}
	var err error
	if send != nil {
		err = r.m.c.In.FillAfter(send)
	}
	for err == nil && !s.own && s.state.Load() == slotWaiting {
		_, err = r.step(s)
	}
	if err != nil && (ctx.Err() == nil || !wire.IsTimeout(err)) {
		r.m.fail(err)
	}
}

// handOver passes the read token to the reader goroutine if calls are in flight, and releases it
// otherwise.
func (r *replyReader) handOver() {
	m := r.m
	if m.inflight.Load() == 0 {
		m.leading.Store(false)
		// Check again: a call that began just before the release could not take the token, so nobody
		// would read its reply.
		if m.inflight.Load() == 0 || !m.leading.CompareAndSwap(false, true) {
			return
		}
	}
	m.mu.Lock()
	if !m.reading {
		m.reading = true
		go r.read()
	}
	m.mu.Unlock()
	m.lead <- struct{}{}
}

// lonelyReads is the number of consecutive single replies after which the reader goroutine lets
// callers read again.
const lonelyReads = 16

// read is the reader goroutine.  It leads while several calls are in flight.
func (r *replyReader) read() {
	m := r.m
	for {
		select {
		case <-m.lead:
		case <-m.closed:
			return
		}
		for lonely := 0; ; {
			n, err := r.step(nil)
			if err != nil {
				m.fail(err)
				return
			}
			lonely++
			if n > 1 {
				lonely = 0
			}
			if m.inflight.Load() > 0 || lonely < lonelyReads && n > 0 && r.expectsMore() {
				continue
			}
			m.leading.Store(false)
			// As in handOver, a call that began just before the release still needs a reader.
			if m.inflight.Load() == 0 || !m.leading.CompareAndSwap(false, true) {
				break
			}
		}
	}
}

// expectsMore gives callers that were just woken the chance to make their next calls.
func (r *replyReader) expectsMore() bool {
	runtime.Gosched()
	return r.m.inflight.Load() > 0
}

// isQuiet reports whether an idle connection is still open.  It consumes the server's notices: a
// keepalive must not close the connection, which would lose oneway calls in transit.
func (r *replyReader) isQuiet() bool {
	m := r.m
	if m.c.isQuiet() {
		return true
	}
	m.c.Socket.SetReadDeadline(time.Now().Add(pingTimeout)) // limits the wait for the rest of a notice
	defer m.c.Socket.SetReadDeadline(time.Time{})
	for m.inflight.Load() == 0 && !m.c.isQuiet() { // if a call starts meanwhile, its leader reads
		if _, err := r.step(nil); err != nil {
			return wire.IsTimeout(err) && m.inflight.Load() != 0
		}
	}
	return true
}

// step reads once, wakes the callers whose replies are complete, and returns the number of those
// replies.  me is the leader's own call, or nil if the reader goroutine leads.
func (r *replyReader) step(me *slot) (n int, err error) {
	n, err = r.Step(me != nil && r.m.inflight.Load() == 1)
	if crowded := n > 1; n > 0 && crowded != r.m.crowded.Load() {
		r.m.crowded.Store(crowded)
	}
	answered := r.answered
	r.answered = r.answered[:0]
	if me == nil && err == nil {
		answered = r.wakeInWaves(answered)
	}
	for _, s := range answered {
		if s == me {
			s.own = true
		} else {
			s.done <- struct{}{}
		}
	}
	return n, err
}

const (
	minWave  = 16               // smaller groups are not split: a write costs as much as their calls
	maxWave  = 128              // largest target size of a wave, in callers
	slowWave = time.Millisecond // a wave that takes longer has kept requests waiting for too long
	waveRest = 16               // steps without waves after a slow one
)

// wakeInWaves wakes callers in waves, and returns those that it has not woken.
//
// Callers that get their replies together mostly call again at once.  Woken all together, they
// would work while the server waits, and then wait while the server works.  So the leader wakes
// half of all callers, writes their next requests with one system call, and wakes the other half
// while the server answers the first (double buffering).
func (r *replyReader) wakeInWaves(answered []*slot) []*slot {
	if r.rest > 0 {
		r.rest--
		return answered
	}
	size := min(max((len(answered)+int(r.m.inflight.Load()))/2, minWave), maxWave)
	for len(answered) > 1 && r.rest == 0 {
		n := len(answered)
		if n > size*3/2 {
			n = size
		}
		if !r.wave(answered[:n]) {
			break
		}
		answered = answered[n:]
	}
	return answered
}

// wave wakes callers, waits until each of them runs, and writes the requests that they have made by
// then.  It does nothing and returns false if another goroutine is writing.
//
// The leader must not block on the server here, which may have stopped reading because its replies
// are not being read.  So it writes only what the socket accepts at once.  The callers that it
// waits for cannot be blocked in a write, because it holds the write token.
func (r *replyReader) wave(callers []*slot) bool {
	m := r.m
	m.mu.Lock()
	busy := m.flushing.Swap(true)
	m.mu.Unlock()
	if busy {
		return false
	}
	began := wire.Now()
	r.waking.Add(len(callers))
	for _, s := range callers {
		s.wave = &r.waking
		s.done <- struct{}{}
	}
	r.waking.Wait()
	if time.Duration(wire.Now()-began) > slowWave {
		r.rest = waveRest // the callers compute between their calls, or the processors are busy
	}
	m.push()
	return true
}

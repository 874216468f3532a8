package broker

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	maxStreams        = 20_000           // limit per node
	streamIdleTimeout = 30 * time.Second // after that time without a read, a stream expires or holds up no publisher
	maxReadWait       = 10 * time.Second
	maxReadEvents     = 4096
	readBytes         = 32 << 10 // size at which no further run is added to a batch
	reapInterval      = time.Second
)

// stream is a live subscriber that long-polls for its events.
type stream struct {
	id       string
	patterns []topic.Pattern
	grant    *grant
	queue    *queue

	connected atomic.Bool // the connection that opened the stream is still open

	reading  int       // calls under way; streams.mu guards it and lastRead
	lastRead time.Time // when the last read ended
}

func (s *stream) put(e *routed) wait { return s.queue.putAndWait(e) }
func (s *stream) miss(l loss)        { s.queue.miss(l) }
func (s *stream) isFull() bool       { return s.queue.isFull() }

// Close is called when the connection that opened the stream ends. The stream remains, because the
// client may continue on another connection.
func (s *stream) Close() error {
	s.connected.Store(false)
	s.queue.setUnreachable(true)
	return nil
}

// streams holds the streams of a node, by id.
type streams struct {
	*router
	peers *peers

	mu       sync.Mutex // guards what follows
	all      map[string]*stream
	draining bool
}

func newStreams(r *router, p *peers) *streams {
	return &streams{router: r, peers: p, all: map[string]*stream{}}
}

// open creates a stream, and returns its id once the other nodes know its patterns.
func (s *streams) open(ctx context.Context, patterns []topic.Pattern, policy protocol.Policy, capacity int) (string, error) {
	var random [16]byte
	rand.Read(random[:])
	st := &stream{id: hex.EncodeToString(random[:]), patterns: patterns, grant: newGrant(patterns...), queue: newQueue(policy, capacity, s.drop), lastRead: time.Now()}
	if err := s.auth.renew(ctx, st.grant); err != nil {
		return "", err
	}
	if err := s.add(st); err != nil {
		return "", err
	}
	if core.CallInfoFrom(ctx) != nil {
		st.connected.Store(true)
		_ = core.Track(ctx, st) // if the connection has ended already, it calls Close
	}
	s.router.mu.Lock()
	for _, p := range patterns {
		s.router.streams.Add(p, st)
	}
	s.router.mu.Unlock()
	s.peers.waitPropagated(ctx, s.peers.changeInterest(patterns, policy == protocol.Block, 1), 0)
	return st.id, nil
}

func (s *streams) add(st *stream) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !s.isRunning() || s.draining:
		return errNotRunning()
	case len(s.all) >= maxStreams:
		return python.PyroError.New("this node has %d event streams already, which is the most: use another node", maxStreams)
	}
	s.all[st.id] = st
	return nil
}

// read returns the next batch of a stream, after at most wait. The caller must not modify it. The
// stream ends if the ACL now denies its topics.
func (s *streams) read(ctx context.Context, id string, wait time.Duration) ([]byte, error) {
	s.mu.Lock()
	st := s.all[id]
	if st == nil {
		s.mu.Unlock()
		return protocol.AppendBatchHeader(nil, protocol.StreamGone, 0, "unknown stream"), nil
	}
	st.reading++
	s.mu.Unlock()
	st.queue.setUnreachable(false)
	scratch := takenEvents.Get().(*[]*routed)
	t := st.take(ctx, *scratch, min(max(wait, 0), maxReadWait))
	err := s.auth.renew(ctx, st.grant) // the ACL may have changed during the wait
	for _, e := range t.events {
		s.counters.streams.Add(uint64(e.count))
	}
	reply := t.batch()
	clear(t.events)
	*scratch = t.events
	takenEvents.Put(scratch)
	s.mu.Lock()
	st.reading--
	st.lastRead = time.Now()
	s.mu.Unlock()
	if t.ended || err != nil {
		s.close(id)
	}
	return reply, err
}

// takenEvents pools the slices that carry runs from a queue into a batch.
var takenEvents = sync.Pool{New: func() any { return new([]*routed) }}

var errDraining = errors.New("node is stopping")

// take returns the contents of the stream's queue as soon as there are any, or after wait.
func (s *stream) take(ctx context.Context, into []*routed, wait time.Duration) taken {
	t := s.queue.take(into, maxReadEvents, readBytes)
	if !t.isEmpty() {
		return t
	}
	for end := time.Now().Add(wait); t.isEmpty() && ctx.Err() == nil; {
		left := time.Until(end)
		if left <= 0 {
			break
		}
		s.queue.wait(ctx, left)
		t = s.queue.take(into, maxReadEvents, readBytes)
	}
	return t
}

// batch encodes the reply to read_stream. Under load a reply is mostly one whole run, and then all
// streams share its bytes.
func (t *taken) batch() []byte {
	switch {
	case t.ended && t.reason != "":
		return appendRuns(protocol.AppendBatchHeader(nil, protocol.StreamCut, t.lost, t.reason), t.events)
	case t.ended:
		return appendRuns(protocol.AppendBatchHeader(nil, protocol.StreamGone, t.lost, errDraining.Error()), t.events)
	case t.loss == (loss{}) && len(t.events) == 1 && t.events[0].batch != nil:
		return t.events[0].batch
	}
	n := protocol.MaxEndReason + 16
	for _, e := range t.events {
		n += len(e.messages) + e.headBytes()
	}
	return appendRuns(protocol.AppendBatchHeader(make([]byte, 0, n), protocol.StreamOpen, t.lost, t.gap), t.events)
}

// close forgets a stream; an unknown one is no error.
func (s *streams) close(id string) {
	s.mu.Lock()
	st := s.all[id]
	delete(s.all, id)
	s.mu.Unlock()
	if st == nil {
		return
	}
	s.router.mu.Lock()
	s.router.streams.RemoveValue(st)
	s.router.mu.Unlock()
	s.peers.changeInterest(st.patterns, st.queue.blocks(), -1)
	st.queue.discard(dropGone)
}

// drain makes each stream end after its queued events, so that its client fails over.
func (s *streams) drain() {
	s.mu.Lock()
	s.draining = true
	s.mu.Unlock()
	s.end()
}

// end closes the queues of all streams.
func (s *streams) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, st := range s.all {
		st.queue.end("")
	}
}

// reap closes the idle streams whose clients have gone. A client that is still connected may be working
// through a large batch, so it keeps its queue. It may also be frozen, so publishers do not wait for it.
func (s *streams) reap() {
	for deadline.WaitTick(s.ctx, reapInterval) {
		for _, id := range s.markIdle(time.Now()) {
			s.close(id)
		}
	}
}

// markIdle marks the idle streams as unreachable, and returns those that have no connection.
func (s *streams) markIdle(now time.Time) (abandoned []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, st := range s.all {
		if st.reading > 0 || now.Sub(st.lastRead) <= streamIdleTimeout {
			continue
		}
		st.queue.setUnreachable(true)
		if !st.connected.Load() {
			abandoned = append(abandoned, id)
		}
	}
	return abandoned
}

// addTo adds the number of streams and of their queued events to stats.
func (s *streams) addTo(stats *Stats) {
	s.mu.Lock()
	defer s.mu.Unlock()
	stats.Streams = len(s.all)
	for _, st := range s.all {
		stats.Queued += st.queue.waiting()
	}
}

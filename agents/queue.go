package agents

import (
	"context"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/deadline"
)

// queue decides when agents run.  Some run at the same time.  A signer has half of the places at
// most, and a number of visits in a second, so that nobody keeps the agents of others from running,
// or the nodes busy with agents that move without end.
type queue struct {
	slots chan struct{} // one for each agent that runs
	pause time.Duration // between two visits of one signer's agents, on average

	mu     sync.Mutex // guards what follows
	shares map[string]*share
}

// share is what a signer has of the queue.
type share struct {
	slots chan struct{}
	next  time.Time // when the next visit may begin; up to burst in the past

	// The lines that its agents have written since a time, also those that were dropped.
	lines      int
	linesSince time.Time
}

// burst is for how long a signer's agents may catch up on visits that they did not make.
const burst = time.Second

func newQueue(slots, visitsPerSecond int) *queue {
	return &queue{slots: make(chan struct{}, slots), pause: time.Second / time.Duration(visitsPerSecond), shares: make(map[string]*share)}
}

// enter waits until an agent of a signer may run.  leave must follow.
func (q *queue) enter(ctx context.Context, signer string) (leave func(), err error) {
	s := q.throttle(ctx, signer)
	for i, slots := range []chan struct{}{s.slots, q.slots} {
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			if i == 1 {
				<-s.slots
			}
			return nil, context.Cause(ctx)
		}
	}
	return func() { <-q.slots; <-s.slots }, nil
}

// throttle waits until the agents of a signer may cause the next write to the name server.
func (q *queue) throttle(ctx context.Context, signer string) *share {
	s, begin := q.reserve(signer, time.Now())
	deadline.Sleep(ctx, time.Until(begin))
	return s
}

// reserve returns when the next visit of a signer's agents may begin.
func (q *queue) reserve(signer string, now time.Time) (*share, time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	s := q.shareLocked(signer)
	if earliest := now.Add(-burst); s.next.Before(earliest) {
		s.next = earliest
	}
	begin := s.next
	s.next = begin.Add(q.pause)
	return s, begin
}

func (q *queue) shareLocked(signer string) *share {
	s := q.shares[signer]
	if s == nil {
		s = &share{slots: make(chan struct{}, max(cap(q.slots)/2, 1))}
		q.shares[signer] = s
	}
	return s
}

// The agents of a signer may write maxLines to the host's log in each linePeriod.
const (
	maxLines   = 5000
	linePeriod = time.Minute
)

// countLine counts a line that an agent of a signer has written, and returns which one of this
// period it is, from 1.
func (q *queue) countLine(signer string, now time.Time) int {
	q.mu.Lock()
	defer q.mu.Unlock()
	s := q.shareLocked(signer)
	if now.Sub(s.linesSince) >= linePeriod {
		s.lines, s.linesSince = 0, now
	}
	s.lines++
	return s.lines
}

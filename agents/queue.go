package agents

import (
	"context"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// queue is the admission control of visits.  A signer gets at most half of the slots, and a rate
// limit, so that its agents can neither starve others nor keep the nodes busy by moving endlessly.
type queue struct {
	slots chan struct{} // semaphore with one slot for each running agent
	pause time.Duration // mean interval between the visits of one signer's agents

	mu     sync.Mutex // guards what follows
	shares map[string]*share
}

// share is one signer's quota.
type share struct {
	slots chan struct{}
	next  time.Time // when the next visit may begin; up to burst in the past

	// Log lines of the signer's agents since linesSince, including dropped ones.
	lines      int
	linesSince time.Time
}

// burst is the time for which a signer may save up unused visits.
const burst = time.Second

func newQueue(slots, visitsPerSecond int) *queue {
	return &queue{slots: make(chan struct{}, slots), pause: time.Second / time.Duration(visitsPerSecond), shares: make(map[string]*share)}
}

// enter waits until an agent of a signer may run.  The caller must call leave afterwards.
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

// throttle waits until the signer's rate limit allows another write to the name server.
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

// countLine counts a log line of a signer's agent, and returns the count in this period so far.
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

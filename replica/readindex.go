package replica

import (
	"context"
	"sync"
	"time"
)

// maxRequests is how many questions are under way at once.  With more than one, most calls need
// not wait for the end of another question before theirs begins.
const maxRequests = 4

// readIndexer finds out how far the log goes, for methods that only read.  All that begin while questions
// are under way share the next one (read index, Raft thesis 6.4).
type readIndexer struct {
	log  eventLog
	life context.Context // of the questions, since each serves many callers
	work sync.WaitGroup

	mu    sync.Mutex
	next  *request  // that has yet to be sent; nil if nobody waits for one
	busy  int       // questions under way
	known readIndex // of the last question
}

type request struct {
	done chan struct{}
	readIndex
	err error
}

// readIndex says that the log ended with the event last at some moment after asked.
type readIndex struct {
	last   uint64
	sentAt time.Time
}

// last returns the number of the last event that there was at a time maxAge ago, or later.
func (a *readIndexer) last(ctx context.Context, maxAge time.Duration) (uint64, error) {
	a.mu.Lock()
	if a.life.Err() != nil {
		a.mu.Unlock()
		return 0, errStopping
	}
	if maxAge > 0 && time.Since(a.known.sentAt) < maxAge {
		defer a.mu.Unlock()
		return a.known.last, nil
	}
	if a.next == nil {
		a.next = &request{done: make(chan struct{})}
	}
	q := a.next
	if a.busy < maxRequests {
		a.busy++
		a.work.Go(a.send)
	}
	a.mu.Unlock()
	select {
	case <-q.done:
		return q.readIndex.last, q.err
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
}

// send sends questions while there are some.
func (a *readIndexer) send() {
	for {
		a.mu.Lock()
		q := a.next
		if a.next = nil; q == nil {
			a.busy--
			a.mu.Unlock()
			return
		}
		a.mu.Unlock()
		q.sentAt = time.Now()
		_, q.readIndex.last, q.err = a.log.bounds(a.life)
		a.mu.Lock()
		if q.err == nil && q.sentAt.After(a.known.sentAt) {
			a.known = q.readIndex
		}
		a.mu.Unlock()
		close(q.done)
	}
}

// wait returns when no question is under way.  Its life has ended before.
func (a *readIndexer) wait() {
	a.mu.Lock()
	//lint:ignore SA2001 whoever gets the lock later sees that life has ended, and begins no question
	a.mu.Unlock()
	a.work.Wait()
}

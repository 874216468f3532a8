package replica

import (
	"context"
	"sync"
	"time"
)

// maxRequests bounds the requests in flight.  With more than one, most reads need not wait for an
// earlier request to finish before theirs is sent.
const maxRequests = 4

// readIndexer fetches the end of the log for linearizable reads (read index, Raft thesis 6.4).
// Reads that begin while requests are in flight share the next request.
type readIndexer struct {
	log  eventLog
	life context.Context // context of the requests, since each serves many callers
	work sync.WaitGroup

	mu    sync.Mutex
	next  *request  // the request to send next; nil if nobody waits for one
	busy  int       // number of requests in flight
	known readIndex // result of the most recent request
}

type request struct {
	done chan struct{}
	readIndex
	err error
}

// readIndex records that last was the end of the log at some moment after sentAt.
type readIndex struct {
	last   uint64
	sentAt time.Time
}

// last returns the number of the log's last event, as of at most maxAge ago.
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
	// Join only a request that is not sent yet.  A request in flight could miss a write that was
	// acknowledged just before this read began.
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

// send sends requests until none is waiting.
func (a *readIndexer) send() {
	for {
		a.mu.Lock()
		q := a.next
		a.next = nil
		if q == nil {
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

// wait returns when no request is in flight.  a.life must have ended.
func (a *readIndexer) wait() {
	a.mu.Lock()
	//lint:ignore SA2001 whoever gets the lock later sees that life has ended, and sends no request
	a.mu.Unlock()
	a.work.Wait()
}

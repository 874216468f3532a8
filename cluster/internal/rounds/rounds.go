// Package rounds runs a question to others once for all who want to know the answer.
package rounds

import (
	"context"
	"fmt"
	"sync"
)

// Group runs something for many callers at once.  Callers that come while a run is under way share
// the next one, which begins after they asked.
type Group struct {
	Context context.Context // of the runs
	Run     func(context.Context) (uint64, error)
	NotRun  error // what Do returns when the caller has no result of a run
	wg      sync.WaitGroup

	mu      sync.Mutex // guards what follows
	next    *round
	running bool
	ended   bool
}

type round struct {
	done  chan struct{}
	index uint64
	err   error
}

// Do returns the result of a run that began after the call.
func (r *Group) Do(ctx context.Context) (uint64, error) {
	r.mu.Lock()
	if r.ended {
		r.mu.Unlock()
		return 0, r.NotRun
	}
	if r.next == nil {
		r.next = &round{done: make(chan struct{})}
	}
	mine := r.next
	if !r.running {
		r.running = true
		r.wg.Go(r.loop)
	}
	r.mu.Unlock()
	select {
	case <-mine.done:
		return mine.index, mine.err
	case <-ctx.Done():
		return 0, fmt.Errorf("%w: %w", r.NotRun, context.Cause(ctx))
	}
}

func (r *Group) loop() {
	for {
		r.mu.Lock()
		current := r.next
		if current == nil {
			r.running = false
			r.mu.Unlock()
			return
		}
		r.next = nil
		r.mu.Unlock()
		current.index, current.err = r.Run(r.Context)
		close(current.done)
	}
}

// Wait refuses further calls of Do, and returns when the last run has ended.  The context of its
// runs must have ended.
func (r *Group) Wait() {
	r.mu.Lock()
	r.ended = true
	r.mu.Unlock()
	r.wg.Wait()
}

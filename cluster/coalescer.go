package cluster

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"time"
)

// coalescer shares one run of a function among concurrent callers.  Unlike with singleflight,
// callers that arrive during a run share the next one, so each gets a result that was computed
// after it asked.
type coalescer struct {
	Context context.Context // passed to Run
	Run     func(context.Context) (uint64, error)
	// Try, if not nil, is the fast path: a variant of Run with a short timeout.  If no run is in
	// flight, the caller runs Try itself, which saves a switch to another goroutine.
	Try func() (result uint64, ok bool)
	wg  sync.WaitGroup

	mu      sync.Mutex // guards what follows
	next    *coalescedRun
	running bool
	ended   bool
}

type coalescedRun struct {
	done  chan struct{}
	soon  chan struct{} // closed after done, or after contextCheckAfter
	timer *time.Timer   // closes soon
	index uint64
	err   error
}

// contextCheckAfter is how long callers wait before they check their contexts.  Waiting on a
// context costs timers and locks, and hardly any run takes so long.
const contextCheckAfter = 20 * time.Millisecond

func newCoalescedRun() *coalescedRun {
	r := &coalescedRun{done: make(chan struct{}), soon: make(chan struct{})}
	r.timer = time.AfterFunc(contextCheckAfter, func() { close(r.soon) })
	return r
}

// Do returns the result of a run that began after the call.  It may notice the end of ctx some
// milliseconds late.
func (r *coalescer) Do(ctx context.Context) (uint64, error) {
	if index, ok := r.try(); ok {
		return index, nil
	}
	mine := r.join()
	if mine == nil {
		return 0, errNotRun
	}
	<-mine.soon
	select {
	case <-mine.done:
		return mine.index, mine.err
	default:
	}
	select {
	case <-mine.done:
		return mine.index, mine.err
	case <-ctx.Done():
		return 0, fmt.Errorf("%w: %w", errNotRun, context.Cause(ctx))
	}
}

// try calls Try, unless a run is in flight.
func (r *coalescer) try() (uint64, bool) {
	r.mu.Lock()
	if r.Try == nil || r.running || r.ended {
		r.mu.Unlock()
		return 0, false
	}
	r.running = true
	r.wg.Add(1)
	r.mu.Unlock()
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.running = r.next != nil
		if r.running {
			r.wg.Go(r.loop)
		}
		r.wg.Done()
	}()
	return r.Try()
}

// join returns the next run, and makes sure that it starts.  It returns nil after Wait.
func (r *coalescer) join() *coalescedRun {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended {
		return nil
	}
	if r.next == nil {
		r.next = newCoalescedRun()
	}
	if !r.running {
		r.running = true
		r.wg.Go(r.loop)
	}
	return r.next
}

func (r *coalescer) loop() {
	for {
		runtime.Gosched() // let runnable callers join first, since a run costs as much as several callers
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
		if current.timer.Stop() {
			close(current.soon)
		}
	}
}

// Wait refuses further calls of Do, and returns when the last run has ended.  The context of its
// runs must have ended.
func (r *coalescer) Wait() {
	r.mu.Lock()
	r.ended = true
	r.mu.Unlock()
	r.wg.Wait()
}

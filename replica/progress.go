package replica

import (
	"context"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/notify"
)

// progress tracks how much of the log was applied.
type progress struct {
	mu      sync.Mutex
	applied uint64           // number of the last event
	grows   notify.Broadcast // woken when applied grows
	stopped chan struct{}    // closed when applied will never grow again
}

func (p *progress) advance(to uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.applied = to
	p.grows.Wake()
}

func (p *progress) lastApplied() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.applied
}

// waitApplied waits until the event n was applied.
func (p *progress) waitApplied(ctx context.Context, n uint64) error {
	for {
		p.mu.Lock()
		if p.applied >= n {
			p.mu.Unlock()
			return nil
		}
		grows := p.grows.Channel()
		p.mu.Unlock()
		select {
		case <-grows:
		case <-p.stopped:
			return errStopping
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// run starts the loops, which stop when ctx ends or one of them fails.  It then calls end, which
// must fail the waiting callers.  The returned function waits for all that, and returns the cause.
func (p *progress) run(ctx context.Context, a *readIndexer, end func(), loops ...func(context.Context) error) (wait func() error) {
	ctx, cancel := context.WithCancelCause(ctx)
	a.life = ctx
	var running sync.WaitGroup
	for _, loop := range loops {
		running.Go(func() { cancel(loop(ctx)) })
	}
	ended := make(chan struct{})
	go func() {
		defer cancel(nil)
		running.Wait()
		close(p.stopped)
		end()
		a.wait()
		close(ended)
	}()
	return func() error {
		<-ended
		return context.Cause(ctx)
	}
}

// ended is closed when the replica has stopped.
func (p *progress) ended() <-chan struct{} { return p.stopped }

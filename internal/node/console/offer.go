package console

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"
)

const (
	offerWait    = 50 * time.Millisecond // how long a page waits for the metadata
	offerTimeout = 3 * time.Second       // how long the server may take
	offerKept    = time.Minute
	maxOffers    = 1000
	maxAsking    = 20 // concurrent requests
	maxMethods   = 200
)

// objects caches the metadata of objects.  It is fetched in the background, so a hung server does
// not block a page.
type objects struct {
	mu      sync.Mutex      // guards what follows
	ctx     context.Context // the context of [Page.Run]; nil unless Run is running
	known   map[string]*offer
	busy    int
	running sync.WaitGroup
}

// run allows fetches until ctx ends, and returns when the last one has ended.
func (o *objects) run(ctx context.Context) {
	o.mu.Lock()
	o.ctx = ctx
	o.mu.Unlock()
	<-ctx.Done()
	o.mu.Lock()
	// Clear ctx under the lock, or begin could start a fetch after Wait has returned.
	o.ctx = nil
	o.mu.Unlock()
	o.running.Wait()
}

// offer is the metadata of an object, once done is closed.
type offer struct {
	done   chan struct{}
	asked  time.Time
	object *Object
	err    error
}

// Done reports whether the server has answered, or cannot be reached.
func (o *offer) Done() bool {
	select {
	case <-o.done:
		return true
	default:
		return false
	}
}

func (o *offer) Object() *Object { return o.object }
func (o *offer) Err() error      { return o.err }

// offer returns the metadata of an object, which is still pending if its server is slow.  It
// returns nil if no fetch can start.
func (o *objects) offer(describe func(context.Context, string) (*Object, error), uri string) *offer {
	if describe == nil || !strings.HasPrefix(uri, "PYRO:") {
		return nil
	}
	x := o.begin(describe, uri)
	if x == nil {
		return nil
	}
	timer := time.NewTimer(offerWait)
	defer timer.Stop()
	select {
	case <-x.done:
	case <-timer.C:
	}
	return x
}

func (o *objects) begin(describe func(context.Context, string) (*Object, error), uri string) *offer {
	o.mu.Lock()
	defer o.mu.Unlock()
	if x := o.known[uri]; x != nil && (!x.Done() || time.Since(x.asked) < offerKept) {
		return x
	}
	if o.busy >= maxAsking || o.ctx == nil {
		return nil
	}
	if len(o.known) >= maxOffers || o.known == nil {
		o.known = map[string]*offer{}
	}
	x := &offer{done: make(chan struct{}), asked: time.Now()}
	o.known[uri] = x
	o.busy++
	ctx := o.ctx
	o.running.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, offerTimeout)
		defer cancel()
		x.object, x.err = describe(ctx, uri)
		if x.err == nil && x.object == nil {
			x.err = fmt.Errorf("no answer")
		}
		if x.object != nil {
			x.object.Methods = x.object.Methods[:min(len(x.object.Methods), maxMethods)]
		}
		close(x.done)
		o.mu.Lock()
		defer o.mu.Unlock()
		o.busy--
	})
	return x
}

package chaos

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/link"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
)

// promiseForgotten holds callers to the promise that a forgotten connection makes no more calls
// fail or come late than those of about one second. While it is false TestRandomFaults only tells
// how many do.
const promiseForgotten = true

const (
	objectCalls      = 20              // a second
	lateCall         = time.Second     // a call that takes longer is late
	chaosCallTimeout = 5 * time.Second // the deadline of a call
	longPause        = lateCall / 4    // if a busy machine stalls the test itself for longer, calls may be late
)

// counter is an object whose method must not be repeated.
type counter struct{ n atomic.Int64 }

// Bump counts calls.
func (c *counter) Bump() int64 { return c.n.Add(1) }

// objects are servers of an object, and a program that calls it at a steady pace, whether answers
// come or not.
type objects struct {
	links    []*link.Proxy // in front of each server
	counters []*counter
	stop     func() // ends the calls and waits for them

	forgotten          int
	made, failed, late atomic.Int64
	excused            atomic.Int64 // failed or late calls during which the test itself was paused
	paused             atomic.Int64 // until when it was, in nanoseconds since 1970
}

// startObjects starts two servers and calls them until the test ends.
func startObjects(t *testing.T) *objects {
	t.Helper()
	o := &objects{}
	uris := []python.URI{o.serve(t), o.serve(t)}
	p := failover.New("counter", failover.Static(uris...), failover.Options{})
	ctx, cancel := context.WithCancel(context.Background())
	var calls sync.WaitGroup
	calls.Go(func() {
		pace := time.NewTicker(time.Second / objectCalls)
		defer pace.Stop()
		before := time.Now()
		for {
			select {
			case <-ctx.Done():
				return
			case <-pace.C:
				if time.Since(before) > longPause {
					o.paused.Store(time.Now().UnixNano())
				}
				before = time.Now()
				calls.Go(func() { o.call(p) })
			}
		}
	})
	o.stop = func() { cancel(); calls.Wait() }
	t.Cleanup(func() {
		o.stop()
		p.Close()
	})
	return o
}

// serve starts a server behind a link, and returns its address there.
func (o *objects) serve(t *testing.T) python.URI {
	t.Helper()
	d, err := core.Listen(testport.Address(t), core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- d.Serve(context.Background()) }()
	t.Cleanup(func() { d.Close(); <-served })
	c := &counter{}
	uri, err := d.Register("counter", c, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	_, address := uri.Address()
	l, err := link.Listen(link.Options{Listen: testport.Address(t), Backend: address})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	o.counters, o.links = append(o.counters, c), append(o.links, l)
	if uri, err = python.ParseURI("PYRO:counter@" + l.Addr()); err != nil {
		t.Fatal(err)
	}
	return uri
}

func (o *objects) call(p *failover.Proxy) {
	ctx, cancel := context.WithTimeout(context.Background(), chaosCallTimeout)
	defer cancel()
	start := time.Now()
	o.made.Add(1)
	switch err := p.Call(ctx, "bump", nil); {
	case err != nil:
		o.failed.Add(1)
	case time.Since(start) > lateCall:
		o.late.Add(1)
	default:
		return
	}
	if o.paused.Load() > start.UnixNano() {
		o.excused.Add(1)
	}
}

// forget makes one of the links forget its connections.
func (o *objects) forget(random *rand.Rand) {
	forget(o.links[random.IntN(len(o.links))])
	o.forgotten++
}

// evaluate ends the calls and evaluates them.
func (o *objects) evaluate(t *testing.T) {
	t.Helper()
	o.stop()
	made, failed, late, excused := o.made.Load(), o.failed.Load(), o.late.Load(), o.excused.Load()
	t.Logf("objects: %d calls, %d failed, %d late, of these %d on a busy machine; connections were forgotten %d times", made, failed, late, excused, o.forgotten)
	var ran int64
	for _, c := range o.counters {
		ran += c.n.Load()
	}
	if ran > made || ran < made-failed {
		t.Errorf("objects: %d calls, of which %d failed, ran %d times", made, failed, ran)
	}
	// Half a second more than promised is for a busy machine.  One that has the profile wan may be
	// busier.
	if most := int64(o.forgotten) * objectCalls * 3 / 2; promiseForgotten && *randomProfile == "lan" && failed+late-excused > most {
		t.Errorf("objects: %d calls failed or were late, want at most %d", failed+late-excused, most)
	}
}

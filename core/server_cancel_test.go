package core

import (
	"context"
	"errors"
	"iter"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// desk has methods that wait until their contexts end, or until they are released.
type desk struct {
	release        chan struct{}
	jobs           chan string
	began, waiting atomic.Int32
}

func (w *desk) Wait(ctx context.Context, _ string) error {
	w.began.Add(1)
	w.waiting.Add(1)
	defer w.waiting.Add(-1)
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-w.release:
		return nil
	}
}

func (w *desk) Charge(ctx context.Context, text string) error { return w.Wait(ctx, text) }
func (w *desk) Write(ctx context.Context, text string) error  { return w.Wait(ctx, text) }
func (w *desk) Quick(ctx context.Context) error               { return ctx.Err() }

func (w *desk) Follow(ctx context.Context) iter.Seq[string] {
	return func(yield func(string) bool) {
		w.waiting.Add(1)
		defer w.waiting.Add(-1)
		for {
			select {
			case <-ctx.Done():
				return
			case job := <-w.jobs:
				if !yield(job) {
					return
				}
			}
		}
	}
}

// deskRig is a daemon with a desk, in simulated time.
type deskRig struct {
	*desk
	t      *testing.T
	daemon *Daemon
	ln     *pipeListener
	uri    python.URI
}

func withDesk(t *testing.T, opts DaemonOptions, serial bool, f func(t *testing.T, w *deskRig)) {
	synctest.Test(t, func(t *testing.T) {
		w := &deskRig{desk: &desk{release: make(chan struct{}), jobs: make(chan string, 1)}, t: t}
		w.daemon, w.ln = w.serve(opts)
		contracts := map[string]expose.Contract{"charge": expose.Once, "write": expose.Numbered}
		var err error
		if w.uri, err = w.daemon.Register("desk", w.desk, expose.Options{Serial: serial, Contracts: contracts}); err != nil {
			t.Fatal(err)
		}
		defer close(w.release)
		f(t, w)
	})
}

func (w *deskRig) serve(opts DaemonOptions) (*Daemon, *pipeListener) {
	ln := newPipeListener()
	d, err := NewDaemon(ln, opts)
	if err != nil {
		w.t.Fatal(err)
	}
	served := start(func() error { return d.Serve(context.Background()) })
	w.t.Cleanup(func() {
		d.Close()
		<-served
	})
	return d, ln
}

// passOn is the Forwarder of a router with one server.
type passOn struct{ *Proxy }

// route makes later proxies connect through a router.
func (w *deskRig) route() {
	server := w.ln
	_, w.ln = w.serve(DaemonOptions{Forward: func(ctx context.Context, v *Visitor) (Forwarder, error) {
		p, err := v.Connect(ctx, w.uri, ProxyOptions{Dial: server.dial})
		return passOn{p}, err
	}})
}

// connect returns a proxy, and a function that cuts its connections as the end of its process would.
func (w *deskRig) connect(plain bool) (p *Proxy, hangUp func()) {
	var mu sync.Mutex
	var conns []net.Conn
	p = NewProxy(w.uri, ProxyOptions{Plain: plain, Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		nc, err := w.ln.dial(ctx, network, address)
		mu.Lock()
		defer mu.Unlock()
		if err == nil {
			conns = append(conns, nc)
		}
		return nc, err
	}})
	hangUp = func() {
		mu.Lock()
		defer mu.Unlock()
		for _, nc := range conns {
			nc.Close()
		}
	}
	w.t.Cleanup(func() {
		hangUp()
		p.Close()
	})
	return p, hangUp
}

// expectWaiting checks how many methods and iterators wait, a tenth of a second from now.
func (w *deskRig) expectWaiting(want int) {
	w.t.Helper()
	time.Sleep(100 * time.Millisecond)
	if got := int(w.waiting.Load()); got != want {
		w.t.Fatalf("%d wait at the server, want %d", got, want)
	}
}

// follow opens streams, each of which then waits for an item until ctx ends.
func (w *deskRig) follow(ctx context.Context, p *Proxy, streams int) <-chan error {
	ended := make(chan error, streams)
	for range streams {
		var s *Stream
		if err := p.Call(ctx, "follow", &s); err != nil {
			ended <- err
			continue
		}
		go func() { ended <- s.Next(ctx, nil) }()
		time.Sleep(time.Millisecond)
	}
	return ended
}

// eachPath runs a test on both kinds of connection, directly and through a router.
func eachPath(t *testing.T, opts DaemonOptions, f func(t *testing.T, w *deskRig, p *Proxy, hangUp func())) {
	for _, name := range []string{"multiplexed", "plain", "routed multiplexed", "routed plain"} {
		t.Run(name, func(t *testing.T) {
			withDesk(t, opts, false, func(t *testing.T, w *deskRig) {
				if strings.HasPrefix(name, "routed") {
					w.route()
				}
				p, hangUp := w.connect(strings.HasSuffix(name, "plain"))
				f(t, w, p, hangUp)
			})
		})
	}
}

func TestCancelAbandoned(t *testing.T) {
	t.Parallel()
	eachPath(t, DaemonOptions{CancelAbandoned: true}, func(t *testing.T, w *deskRig, p *Proxy, hangUp func()) {
		other := start(func() error { return p.Call(t.Context(), "wait", nil, "stays") })
		w.expectWaiting(1)
		for range 3 { // each call reuses the sequence number of the one before
			ctx, cancel := context.WithCancel(t.Context())
			canceled := start(func() error { return p.Call(ctx, "wait", nil, "goes") })
			w.expectWaiting(2)
			cancel()
			if err := <-canceled; !errors.Is(err, context.Canceled) {
				t.Errorf("got %v, want %v", err, context.Canceled)
			}
			w.expectWaiting(1)
			if err := p.Call(t.Context(), "quick", nil); err != nil {
				t.Errorf("the next call: %v", err)
			}
		}
		hangUp()
		<-other
		w.expectWaiting(0)
	})
}

func TestAbandonedCallsThatRunOn(t *testing.T) {
	t.Parallel()
	call := func(method string) func(context.Context, *Proxy) error {
		return func(ctx context.Context, p *Proxy) error { return p.Call(ctx, method, nil, "") }
	}
	for name, tt := range map[string]struct {
		cancels bool
		call    func(context.Context, *Proxy) error
	}{
		"by default": {false, call("wait")},
		"once":       {true, call("charge")},
		"numbered":   {true, call("write")},
		"oneway":     {true, func(ctx context.Context, p *Proxy) error { return p.CallOneway(ctx, "wait", "") }},
		"batch": {true, func(ctx context.Context, p *Proxy) error {
			for _, err := range p.Batch().Call("write", "").Do(ctx) {
				return err
			}
			return nil
		}},
	} {
		t.Run(name, func(t *testing.T) {
			eachPath(t, DaemonOptions{CancelAbandoned: tt.cancels}, func(t *testing.T, w *deskRig, p *Proxy, hangUp func()) {
				ctx, cancel := context.WithCancel(t.Context())
				done := start(func() error { return tt.call(ctx, p) })
				w.expectWaiting(1)
				cancel()
				<-done
				w.expectWaiting(1)
				hangUp()
				w.expectWaiting(1)
			})
		})
	}
}

func TestAbandonedCallLeavesItsQueue(t *testing.T) {
	t.Parallel()
	for _, plain := range []bool{false, true} {
		withDesk(t, DaemonOptions{CancelAbandoned: true}, true, func(t *testing.T, w *deskRig) {
			p, _ := w.connect(plain)
			first := start(func() error { return p.Call(t.Context(), "wait", nil, "") })
			w.expectWaiting(1)
			ctx, cancel := context.WithCancel(t.Context())
			go p.Call(ctx, "wait", nil, "")
			w.expectWaiting(1)
			cancel()
			w.expectWaiting(1)
			w.release <- struct{}{}
			w.expectWaiting(0)
			if err := <-first; err != nil || w.began.Load() != 1 {
				t.Errorf("plain %t: got %v, and %d calls began, want 1", plain, err, w.began.Load())
			}
		})
	}
}

func TestHangUpDuringShutdown(t *testing.T) {
	t.Parallel()
	eachPath(t, DaemonOptions{CancelAbandoned: true}, func(t *testing.T, w *deskRig, p *Proxy, hangUp func()) {
		go p.Call(t.Context(), "wait", nil, "")
		w.expectWaiting(1)
		shutdown := start(func() error { return w.daemon.Shutdown(t.Context()) })
		time.Sleep(time.Second)
		w.expectWaiting(1)
		hangUp()
		w.expectWaiting(0)
		if err := <-shutdown; err != nil {
			t.Error(err)
		}
	})
}

// A stream keeps its context after its call has returned.  It does not linger for a client that has
// hung up while it waited, or it would take a job that nobody gets.
func TestWaitingIteratorEndsWithItsClient(t *testing.T) {
	t.Parallel()
	for _, cancels := range []bool{false, true} {
		eachPath(t, DaemonOptions{CancelAbandoned: cancels}, func(t *testing.T, w *deskRig, p *Proxy, hangUp func()) {
			var s *Stream
			if err := p.Call(t.Context(), "follow", &s); err != nil {
				t.Fatal(err)
			}
			w.jobs <- "first"
			var job string
			if err := s.Next(t.Context(), &job); err != nil || job != "first" {
				t.Fatalf("got %q, %v", job, err)
			}
			go s.Next(t.Context(), nil)
			w.expectWaiting(1)
			hangUp()
			w.expectWaiting(0)
		})
	}
}

func TestCancellationPassesTheLimits(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		opts             DaemonOptions
		streams, oneways int
		mostWaiting      int
	}{
		"many streams":     {streams: maxSlots + 20, mostWaiting: maxSlots + 20},
		"calls per client": {opts: DaemonOptions{MaxCallsPerClient: 10}, streams: 30, oneways: 5, mostWaiting: 11},
		"oneway calls":     {opts: DaemonOptions{MaxOneway: 2}, streams: 3, oneways: 20, mostWaiting: 3},
	} {
		t.Run(name, func(t *testing.T) {
			withDesk(t, tt.opts, false, func(t *testing.T, w *deskRig) {
				p, _ := w.connect(false)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				ended := w.follow(ctx, p, tt.streams)
				time.Sleep(time.Second)
				waiting := int(w.waiting.Load())
				if waiting == 0 || waiting > tt.mostWaiting {
					t.Fatalf("%d iterators wait, want up to %d", waiting, tt.mostWaiting)
				}
				for range tt.streams - waiting {
					if err := <-ended; OutcomeOf(err) != CallNotExecuted {
						t.Errorf("a stream beyond the limit: got %v, want it refused", err)
					}
				}
				for range tt.oneways {
					if err := p.CallOneway(t.Context(), "wait", ""); err != nil {
						t.Fatal(err)
					}
				}
				time.Sleep(time.Second)

				cancel()
				w.expectWaiting(int(w.began.Load()))
				if n := w.daemon.streams.count(); n != 0 {
					t.Errorf("%d streams are left", n)
				}
				if err := p.Call(t.Context(), "quick", nil); err != nil {
					t.Error(err)
				}
				for range tt.oneways { // none was lost
					w.release <- struct{}{}
				}
			})
		})
	}
}

func TestLargeRequestsAtTheirLimit(t *testing.T) {
	t.Parallel()
	const calls, size = 6, 40 << 10
	for _, cancels := range []bool{false, true} {
		withDesk(t, DaemonOptions{CancelAbandoned: cancels, MaxMessageBytes: 2*size + 1000}, false, func(t *testing.T, w *deskRig) {
			p, _ := w.connect(false)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			ended := make(chan error, calls)
			for range calls {
				go func() { ended <- p.Call(ctx, "wait", nil, strings.Repeat("x", size)) }()
				time.Sleep(100 * time.Millisecond)
			}
			w.expectWaiting(3) // the first was not known to be slow
			if !cancels {
				for range calls {
					w.release <- struct{}{}
					if err := <-ended; err != nil {
						t.Errorf("a call that waited for memory: %v", err)
					}
				}
				return
			}
			for range calls - 3 {
				if err := <-ended; OutcomeOf(err) != CallNotExecuted {
					t.Errorf("got %v, want the call refused", err)
				}
			}
			cancel()
			w.expectWaiting(0)
		})
	}
}

// The server has stopped reading, so only its keepalives show that the client has gone.
func TestHangUpBehindOnewayCalls(t *testing.T) {
	t.Parallel()
	withDesk(t, DaemonOptions{MaxCallsPerClient: 3, MaxOneway: 1}, false, func(t *testing.T, w *deskRig) {
		p, hangUp := w.connect(false)
		w.follow(t.Context(), p, 1)
		for range 20 {
			if err := p.CallOneway(t.Context(), "wait", ""); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second)
		w.expectWaiting(2)
		hangUp()
		w.expectWaiting(1)
	})
}

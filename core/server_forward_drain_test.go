package core

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// forwardFunc is a Forwarder without state.
type forwardFunc func(ctx context.Context) error

func (f forwardFunc) Forward(ctx context.Context, _ *Forwarded) error { return f(ctx) }
func (f forwardFunc) Close() error                                    { return nil }

// serveBacklog returns a daemon that has been sent a number of oneway calls for f.
func serveBacklog(t *testing.T, calls int, f forwardFunc) *Daemon {
	d := serve(t, DaemonOptions{DrainTimeout: time.Second, Forward: func(_ context.Context, v *Visitor) (Forwarder, error) {
		v.Describe(Metadata{Methods: []string{"add"}, Oneway: []string{"add"}})
		return f, nil
	}})
	p := NewProxy(d.URI("elsewhere"), ProxyOptions{Plain: true})
	t.Cleanup(func() { p.Close() })
	for range calls {
		if err := p.CallOneway(t.Context(), "add", strings.Repeat("x", 100)); err != nil {
			t.Fatal(err)
		}
	}
	return d
}

func TestShutdownCountsTheBacklogThatItCutsOff(t *testing.T) {
	t.Parallel()
	started := make(chan struct{})
	d := serveBacklog(t, 200, func(ctx context.Context) error {
		close(started)
		<-ctx.Done()
		return context.Cause(ctx)
	})
	<-started
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	err := d.Shutdown(ctx)
	if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "\n200 one-way calls and 0 other calls") {
		t.Errorf("Shutdown returns %v", err)
	}
}

func TestShutdownReadsOnBehindAFailedOnewayCall(t *testing.T) {
	t.Parallel()
	var forwarded atomic.Int64
	draining := make(chan struct{})
	d := serveBacklog(t, 20, func(context.Context) error {
		if forwarded.Add(1) > 1 {
			return nil
		}
		<-draining
		return python.ConnectionClosedError.New("no leader")
	})
	stopped := make(chan error)
	go func() { stopped <- d.Shutdown(t.Context()) }()
	for !d.draining.Load() {
		time.Sleep(time.Millisecond)
	}
	close(draining)
	if err := <-stopped; err != nil || forwarded.Load() != 20 {
		t.Errorf("%d of 20 calls were forwarded, and Shutdown returns %v", forwarded.Load(), err)
	}
}

func TestDismissedVisitorFinishesItsBacklog(t *testing.T) {
	t.Parallel()
	var ran atomic.Int32
	goOn := make(chan struct{})
	d := serveBacklog(t, 5, func(context.Context) error {
		<-goOn
		ran.Add(1)
		return nil
	})
	areGone := d.DismissVisitors()
	for object, isServed := range map[string]bool{"elsewhere": false, "Pyro.Daemon": true} {
		p := NewProxy(d.URI(object), ProxyOptions{})
		defer p.Close()
		if err := p.Ping(t.Context()); (err == nil) != isServed {
			t.Errorf("a new client of %s gets %v", object, err)
		}
	}
	if areGone() {
		t.Error("the visitor is gone before its calls have run")
	}
	close(goOn)
	for ran.Load() < 5 && !areGone() {
		time.Sleep(10 * time.Millisecond)
	}
	if ran.Load() != 5 {
		t.Errorf("%d calls have run, want 5", ran.Load())
	}
}

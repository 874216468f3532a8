package core

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

type tally struct{ calls atomic.Int64 }

func (t *tally) Add() { t.calls.Add(1) }

// A sender that never pauses for DrainTimeout must neither hold up the shutdown nor lose a call.
func TestShutdownUnderSteadyOnewayCalls(t *testing.T) {
	t.Parallel()
	var got tally
	d := serve(t, DaemonOptions{})
	uri, err := d.Register("tally", &got, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	p := NewProxy(uri, ProxyOptions{Plain: true})
	defer p.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	stopped := make(chan error, 1)
	var sent int64
	for ; p.CallOneway(t.Context(), "add") == nil; time.Sleep(10 * time.Millisecond) {
		if sent++; sent == 3 {
			go func() { stopped <- d.Shutdown(ctx) }()
		}
	}
	if err := <-stopped; err != nil || got.calls.Load() != sent {
		t.Errorf("%d of %d calls have run, and Shutdown returns %v", got.calls.Load(), sent, err)
	}
}

package agents

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/agents"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
)

// localHost is the host "site.0" in the process of the test.
type localHost struct {
	methods []expose.Method
	topics  *events.Client
}

// serveHost returns a host that takes agents, when it has those with the ids.  It ends with the
// test.
func (w *testbed) serveHost(t *testing.T, opts agents.Options, ids ...string) localHost {
	t.Helper()
	topics, err := events.NewClient(w.Addresses(), events.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { topics.Close() })
	host, err := agents.NewHost("site.0", w.names, topics, opts)
	if err != nil {
		t.Fatal(err)
	}
	d, err := core.Listen("localhost:0", core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	uri, err := d.Register("site.0", host.Object(), expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	served, ran := make(chan error, 1), make(chan error, 1)
	go func() { served <- d.Serve(context.WithoutCancel(ctx)) }()
	go func() { ran <- host.Run(ctx, uri) }()
	t.Cleanup(func() {
		stop()
		if err := <-ran; err != nil {
			t.Error(err)
		}
		if err := host.Close(); err != nil {
			t.Error(err)
		}
		d.Close()
		<-served
	})
	h := localHost{host.Object().Methods, topics}
	h.awaitAgents(t, ids...)
	return h
}

// call calls a method of the host in the name of a caller.
func (h localHost) call(t *testing.T, caller, method string, args ...any) (any, error) {
	i := slices.IndexFunc(h.methods, func(m expose.Method) bool { return m.Name == method })
	return h.methods[i].Func(acl.WithCaller(t.Context(), acl.Caller{Name: caller}), args)
}

// awaitAgents waits until the host has its lease and exactly these agents.  An agent arrives a
// moment after send has returned.
func (h localHost) awaitAgents(t *testing.T, ids ...string) {
	t.Helper()
	tick, late := time.Tick(5*time.Millisecond), time.After(2*time.Minute)
	for {
		got, err := h.call(t, "", "list")
		if err == nil && slices.Equal(got.([]string), ids) {
			return
		}
		select {
		case <-tick:
		case <-late:
			t.Fatalf("agents of the host: got %q, %v, want %q", got, err, ids)
		}
	}
}

// TestQuotaAndOwner: a host takes a limited number of agents from each signer, and lets only the
// sender of an agent speak for it.
func TestQuotaAndOwner(t *testing.T) {
	t.Parallel()
	w := startTestbed(t)
	ann, err := agents.NewKey("ann")
	if err != nil {
		t.Fatal(err)
	}
	byJoe := w.signed(t, "testdata/waiter.wasm")
	byAnn, err1 := agents.Sign(byJoe, ann)
	signers, err2 := agents.ParseSigners(w.key.Line() + "\n" + ann.Line())
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	h := w.serveHost(t, agents.Options{Signers: signers, PerSigner: 1, TTL: time.Minute, Time: time.Minute})
	asOwner := func(method string, args ...any) {
		t.Helper()
		if _, err := h.call(t, "owner", method, args...); err != nil {
			t.Fatalf("%s by the owner: %v", method, err)
		}
	}
	refusesOthers := func(id string) {
		t.Helper()
		for _, caller := range []string{"mallory", "joe", ""} { // the signer is not the owner
			for method, args := range map[string][]any{"call": {id, "ping", []any{}}, "recall": {id}, "end": {id}} {
				if _, err := h.call(t, caller, method, args...); !errors.Is(err, python.SecurityError) {
					t.Fatalf("%s by %q: got %v, want a SecurityError", method, caller, err)
				}
			}
		}
	}

	asOwner("send", byJoe, "state", "joe1")
	h.awaitAgents(t, "joe1")
	_, err = h.call(t, "another", "send", byJoe, "state", "joe2")
	if want := "joe has 1 agents here"; !errors.Is(err, python.RuntimeError) || !strings.Contains(err.Error(), want) {
		t.Fatalf("send beyond the quota: got %v, want a RuntimeError with %q", err, want)
	}
	asOwner("send", byAnn, "state", "ann1") // each signer has a quota of its own

	refusesOthers("joe1")
	asOwner("recall", "joe1")
	refusesOthers("joe1") // the state of an agent that has ended is still its owner's

	h.awaitAgents(t, "ann1")
	if _, err := h.call(t, "owner", "send", byJoe, "state", "ann1"); !errors.Is(err, python.ValueError) {
		t.Fatalf("send with an id that is taken: got %v, want a ValueError", err)
	}
	var taken atomic.Int32 // the place is free again, for one of many that are sent at once
	var senders sync.WaitGroup
	for range 8 {
		senders.Go(func() {
			if _, err := h.call(t, "owner", "send", byJoe, "state", ""); err == nil {
				taken.Add(1)
			}
		})
	}
	if senders.Wait(); taken.Load() != 1 {
		t.Errorf("%d agents were taken, want 1", taken.Load())
	}
}

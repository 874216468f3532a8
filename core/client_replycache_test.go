package core

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

func TestMultiplexedCloseConfirmsOnlyReceivedReplies(t *testing.T) {
	t.Parallel()
	gone := make(chan struct{}, 3)
	o, _, uri := serveTill(t, DaemonOptions{ClientGone: func(ClientInfo) { gone <- struct{}{} }})
	asker := proxyFor(t, uri, ProxyOptions{})

	p := proxyFor(t, uri, ProxyOptions{})
	if err := p.Call(t.Context(), "pay", nil); err != nil {
		t.Fatal(err)
	}
	received := lastCall(t, p)
	p.Close()
	within(t, gone)
	if err := asker.Resolve(t.Context(), received, nil); OutcomeOf(err) != CallUnknown {
		t.Errorf("got %v, want the reply to be forgotten", err)
	}

	p = proxyFor(t, uri, ProxyOptions{})
	missed := giveUp(t, p, "slow", func() { within(t, o.running) })
	close(o.release)
	m := must(p.muxed(t.Context()))
	eventually(t, func() bool { return m.inflight.Load() == 0 })
	p.Close()
	within(t, gone)
	if err := asker.Resolve(t.Context(), missed, nil); err != nil {
		t.Errorf("got %v, want the reply that its caller has missed", err)
	}
}

func TestConnectionWithoutCacheSessionIsReplaced(t *testing.T) {
	t.Parallel()
	for _, plain := range []bool{false, true} {
		var connections atomic.Int32
		uri := fakeServer(t, func(c *rawClient) {
			m := c.receive()
			connections.Add(1)
			noRoom := Annotations{wire.AnnotationAbilities: wire.MuxAbilities, wire.AnnotationContracts: []byte("m=3\n"), wire.AnnotationReplyCache: nil}
			meta := map[string]any{"methods": python.Set{"m"}, "oneway": python.Set{}, "attrs": python.Set{}}
			c.send(wire.Header{Type: wire.MsgConnectOK, Serializer: m.Serializer}, noRoom, c.value(m.Serializer, map[string]any{"meta": meta}))
			c.ReadMessage()
		})
		p := proxyFor(t, uri, ProxyOptions{Plain: plain})
		for range 2 {
			if err := p.Call(t.Context(), "m", nil); !errors.Is(err, python.DaemonError) || OutcomeOf(err) != CallNotExecuted {
				t.Errorf("got %v, want a refusal", err)
			}
		}
		if n := connections.Load(); n != 2 {
			t.Errorf("plain=%v: two refused calls have asked %d times for a session", plain, n)
		}
	}
}

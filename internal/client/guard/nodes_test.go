package guard_test

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

type listener struct{ last atomic.Value }

func (l *listener) Event(event map[string]any) { l.last.Store(event["msg"]) }

// awaitDelivery publishes until the listener has got the message.
func awaitDelivery(t *testing.T, events *core.Proxy, l *listener, topic, message string) {
	t.Helper()
	await(t, func() error {
		if l.last.Load() == message {
			return nil
		}
		return errors.Join(errors.New("no event has arrived"), events.Call(t.Context(), "publish", nil, topic, message))
	})
}

func TestCallbacksOfGuardedServers(t *testing.T) {
	t.Parallel()
	const base = `rules: [{who: ann, may: all}, {who: bank, may: ["register:*", subscribe]}, {who: joe, may: [subscribe, publish]}, {who: eve, may: "subscribe:eves"}`
	c := startCluster(t, true, base+"]")
	service := func(secret string) *core.Proxy {
		return c.connect(c.routed("Pyro.EventService"), core.ProxyOptions{Handshake: secret})
	}
	live, durable, foreign := new(listener), new(listener), new(listener)
	check(t, service(ann).Call(t.Context(), "create_topic", nil, "jobs"))
	liveURI := c.serve("live", live, naming.ServeOptions{})
	check(t, service(owner).Call(t.Context(), "subscribe", nil, "prices", liveURI))
	check(t, service(owner).Call(t.Context(), "subscribe_durable", nil, "jobs", "workers", c.serve("durable", durable, naming.ServeOptions{})))
	// Joe may neither serve nor call this object, so he must not reach it through a node.
	check(t, service(joe).Call(t.Context(), "subscribe", nil, "prices", c.serve("foreign", foreign, naming.ServeOptions{})))

	awaitDelivery(t, service(joe), live, "prices", "first")
	awaitDelivery(t, service(joe), durable, "jobs", "job")
	await(t, func() error {
		if len(c.log.Lines("may not call:foreign.event")) == 0 {
			return errors.New("no denial is logged")
		}
		return nil
	})
	if got := foreign.last.Load(); got != nil {
		t.Errorf("the foreign listener has got %v", got)
	}
	c.setRules(base + `, {who: joe, may: "call:foreign.event"}]`)
	awaitDelivery(t, service(joe), foreign, "prices", "second")

	// Eve adds a topic of her own to a listener.  That neither reaches it, nor keeps its other topics away.
	check(t, service(eve).Call(t.Context(), "subscribe", nil, "eves", liveURI))
	await(t, func() error {
		if len(c.log.Lines("may not call:live.event")) > 0 || live.last.Load() == "forged" {
			return nil
		}
		return errors.Join(errors.New("nothing has happened"), service(joe).Call(t.Context(), "publish", nil, "eves", "forged"))
	})
	if live.last.Load() == "forged" {
		t.Error("a forged event has arrived")
	}
	check(t, service(joe).Call(t.Context(), "publish", nil, "prices", "third"))
	await(t, func() error {
		return map[bool]error{true: errors.New("the event is lost")}[live.last.Load() != "third"]
	})
}

func TestCallbackOutlastsTheClosing(t *testing.T) {
	t.Parallel()
	c := startCluster(t, false, "")
	l, events := new(listener), c.connect(c.routed("Pyro.EventService"), core.ProxyOptions{})
	uri := c.serve("live", l, naming.ServeOptions{})
	check(t, events.Call(t.Context(), "subscribe", nil, "prices", uri))
	awaitDelivery(t, events, l, "prices", "open")
	c.setRules(`rules: [{who: local, may: [admin, register, subscribe, publish]}]`)
	awaitDenial(t, c.connect(uri, core.ProxyOptions{}), "event")
	check(t, events.Call(t.Context(), "publish", nil, "prices", "closed"))
	await(t, func() error { return map[bool]error{true: errors.New("the event is lost")}[l.last.Load() != "closed"] })
}

type counter struct{ n atomic.Int64 }

func (c *counter) Add() int64       { return c.n.Add(1) }
func (c *counter) GetState() int64  { return c.n.Load() }
func (c *counter) SetState(n int64) { c.n.Store(n) }

func TestLeaderCallsOnlyMembersThatTheAuthorMayCall(t *testing.T) {
	t.Parallel()
	c := startCluster(t, true, `rules: [{who: [ann, bank], may: all}, {who: joe, may: [register, call], may not: "call:counters.*"}]`)
	object := new(counter)
	uri := c.serve("counters", object, naming.ServeOptions{})
	define := func(secret, name string, definition map[string]any) error {
		definition["get"], definition["set"] = "get_state", "set_state"
		text, err := json.Marshal(definition)
		check(t, err)
		return c.connect(c.routed("Pyro.Replicator"), core.ProxyOptions{Handshake: secret}).Call(t.Context(), "define", nil, name, string(text))
	}
	listed, group := map[string]any{"members": []string{uri.String()}}, map[string]any{"group": "counters"}
	for _, definition := range []map[string]any{listed, group} {
		if err := define(joe, "mine", definition); err == nil || !strings.Contains(err.Error(), "may not call:counters") {
			t.Errorf("%v: got %v", definition, err)
		}
	}
	check(t, define(ann, "counter", listed))
	check(t, define(ann, "counter", group))
	check(t, define(joe, "counter", group)) // This keeps the grant.
	check(t, c.connect(c.routed("counter"), core.ProxyOptions{Handshake: ann}).Call(t.Context(), "add", nil))
	if object.n.Load() != 1 {
		t.Errorf("the counter is %d", object.n.Load())
	}

	// The grant ends when the object moves to other members.
	check(t, define(ann, "counter", map[string]any{"members": []string{c.serve("toy", new(counter), naming.ServeOptions{}).String()}}))
	if define(joe, "counter", listed) == nil {
		t.Error("the former member has joined again")
	}
}

func TestClosingLosesNoOnewayCall(t *testing.T) {
	t.Parallel()
	c := startCluster(t, false, "")
	object := new(bank)
	uri := c.serve("bank", object, naming.ServeOptions{Object: expose.Options{Oneway: []string{"wipe"}}})
	routed := c.connect(c.routed("bank"), core.ProxyOptions{Plain: true})
	wantCaller(t, routed, "")
	c.setRules(`rules: [{who: local, may: all}, {who: anyone, may: lookup}]`)
	await(t, func() error { // The server's answer to a handshake shows that it has the rules.
		var answer any
		err := c.connect(uri, core.ProxyOptions{ValidateHandshake: func(a any) error { answer = a; return nil }}).Ping(t.Context())
		return errors.Join(err, map[bool]error{true: errors.New("the server is still open")}[answer == "hello"])
	})
	check(t, routed.Call(t.Context(), "wipe", nil))
	await(t, func() error { return map[bool]error{true: errors.New("the call is lost")}[object.changes.Load() != 1] })
}

func TestUnguardedListenerKeepsItsSession(t *testing.T) {
	t.Parallel()
	c := startCluster(t, true, `rules: [{who: [ann, bank], may: all}, {who: eve, may: "subscribe:eves"}]`)
	l, sessions := new(listener), new(atomic.Int32)
	uri := c.serve("live", &expose.Factory{Like: l, Mode: expose.InstanceSession, New: func(context.Context) (any, error) {
		sessions.Add(1)
		return l, nil
	}}, naming.ServeOptions{NoACL: true})
	asAnn := c.connect(c.routed("Pyro.EventService"), core.ProxyOptions{Handshake: ann})
	check(t, asAnn.Call(t.Context(), "subscribe", nil, "prices", uri))
	check(t, c.connect(c.routed("Pyro.EventService"), core.ProxyOptions{Handshake: eve}).Call(t.Context(), "subscribe", nil, "eves", uri))
	for _, topic := range []string{"prices", "eves", "prices"} {
		awaitDelivery(t, asAnn, l, topic, topic)
	}
	if sessions.Load() != 1 {
		t.Errorf("the listener has had %d sessions", sessions.Load())
	}
}

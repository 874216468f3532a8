//go:build conformance

package conformance

import (
	"cmp"
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/events"
)

// The settings of all consumer groups.
const (
	groupName   = "workers"
	maxAttempts = 2
)

// probeEvent shows which node a publisher has chosen.  It is sent before the topic is durable.
const probeEvent = "probe"

// eventClient publishes or subscribes to the topic of a cell.
type eventClient interface {
	publish(label string, size int) error
	subscribe() error
	unsubscribe() error
}

func padded(label string, size int) string {
	return label + strings.Repeat(" ", max(0, size-len(label)))
}

// newClient returns a client that knows all nodes, with one of them first.
func (c *cell) newClient(t *testing.T, library clientKind, first int) eventClient {
	all := c.bed.nodes.Addresses()
	addresses := append([]string{all[first]}, without(all, first)...)
	if library == goClient {
		client, err := events.NewClient(addresses, events.ClientOptions{})
		must(t, err)
		c.bed.owner.Cleanup(func() { client.Close() })
		return &goEventClient{cell: c, client: client, ctx: c.bed.owner.Context()}
	}
	p := pythonEventClient{cell: c, invoke: c.bed.python.invoker(library, "")}
	group := map[string]any{}
	if c.isGroup() {
		group = map[string]any{"durable": groupName, "ack_wait": c.ackWait().Seconds(), "max_attempts": maxAttempts}
	}
	must(t, p.do("connect", c.journal, addresses, group))
	if library != stockClient {
		return p
	}
	return &stockEventClient{pythonEventClient: p}
}

// pythonEventClient is a client in testdata/event_clients.py.
type pythonEventClient struct {
	cell   *cell
	invoke invoker
}

func (p pythonEventClient) call(method string, args ...any) (any, error) {
	r := p.invoke(generous, "events", append([]any{p.cell.topic, method}, args...)...)
	if r.Outcome != succeeded {
		return nil, errors.New(r.Error)
	}
	return r.Value, nil
}

func (p pythonEventClient) do(method string, args ...any) error {
	_, err := p.call(method, args...)
	return err
}

func (p pythonEventClient) publish(label string, size int) error {
	if p.cell.isDurable() && label != probeEvent {
		return p.do("publish", label, size)
	}
	return p.do("broadcast", label, size)
}

func (p pythonEventClient) subscribe() error   { return p.do("subscribe") }
func (p pythonEventClient) unsubscribe() error { return p.do("unsubscribe") }

// stockEventClient subscribes with a callback.
type stockEventClient struct {
	pythonEventClient
	listener string // the URI of the callback, once it listens
}

func (s *stockEventClient) publish(label string, size int) error { return s.do("publish", label, size) }

func (s *stockEventClient) subscribe() error {
	if s.listener == "" {
		address, err := s.call("listen", cmp.Or(s.cell.bed.nodes.serverHost, "127.0.0.1"))
		if err != nil {
			return err
		}
		front, err := s.cell.bed.link(address.(string))
		if err != nil {
			return err
		}
		s.listener = "PYRO:listener@" + front
	}
	if s.cell.isGroup() {
		return s.do("call", "subscribe_durable", groupName, s.listener, "first", maxAttempts)
	}
	return s.do("call", "subscribe", s.listener, s.cell.policy, s.cell.queue)
}

func (s *stockEventClient) unsubscribe() error {
	if s.cell.isGroup() {
		return nil // a durable callback cannot leave its group, and only repeats its subscription
	}
	return s.do("call", "unsubscribe", s.listener)
}

// goEventClient behaves like the clients in testdata/event_clients.py.
type goEventClient struct {
	cell   *cell
	client *events.Client
	ctx    context.Context
	close  func() error // ends the subscription
}

func (g *goEventClient) publish(label string, size int) error {
	ctx, cancel := context.WithTimeout(g.ctx, generous)
	defer cancel()
	if size > events.MaxEventBytes {
		_, err := g.client.Append(ctx, g.cell.topic, events.NewEvent{Message: padded(label, size)})
		return err
	}
	return g.client.Publish(ctx, g.cell.topic, padded(label, size))
}

func (g *goEventClient) subscribe() error {
	c := g.cell
	ctx, cancel := context.WithTimeout(g.ctx, generous)
	defer cancel()
	if c.isGroup() {
		jobs, err := g.client.SubscribeDurable(ctx, c.topic, groupName, events.DurableOptions{From: 1, AckWait: c.ackWait(), Tries: maxAttempts})
		if err != nil {
			return err
		}
		g.close = jobs.Close
		go g.consume(func() error { return g.takeJob(jobs) })
		return nil
	}
	stream, err := g.client.Subscribe(ctx, events.SubscribeOptions{Topics: []string{c.topic}, Policy: c.policy, Queue: c.queue})
	if err != nil {
		return err
	}
	g.close = stream.Close
	go g.consume(func() error { return g.takeEvent(stream) })
	return nil
}

func (g *goEventClient) unsubscribe() error { return g.close() }

func (g *goEventClient) consume(take func() error) {
	err := take()
	for err == nil {
		err = take()
	}
	if !errors.Is(err, core.ErrClosed) && g.ctx.Err() == nil {
		_ = g.cell.note(receipt{Ended: err.Error()}) // without this line, the ledger finds the events lost
	}
}

func (g *goEventClient) takeEvent(stream *events.Subscription) error {
	event, err := stream.Next(g.ctx)
	if lost, ok := errors.AsType[*events.LostError](err); ok {
		return g.cell.note(receipt{Lost: cmp.Or(int(lost.Count), -1)})
	}
	if err != nil {
		return err
	}
	_, err = g.handle(event, func() error { return nil })
	return err
}

func (g *goEventClient) takeJob(jobs *events.DurableSubscription) error {
	job, err := jobs.Next(g.ctx)
	if err != nil {
		return err
	}
	decoded, err := g.handle(job, func() error { return jobs.Extend(g.ctx, job) })
	switch {
	case err != nil:
		return err
	case !decoded:
		return jobs.Fail(g.ctx, job, errors.New("undecodable"))
	}
	return jobs.Ack(g.ctx, job)
}

func (g *goEventClient) handle(event events.Event, extend func() error) (decoded bool, err error) {
	var message string
	if event.Decode(&message) != nil {
		return false, g.cell.note(receipt{Undecodable: true})
	}
	label := strings.TrimSpace(message)
	err = g.cell.note(receipt{Label: label, Size: len(message)})
	for err == nil && label == longEvent && !g.cell.isGateOpen() {
		time.Sleep(200 * time.Millisecond)
		err = cmp.Or(g.ctx.Err(), extend())
	}
	return true, err
}

// longEvent is the label of an event that keeps its subscriber busy until the gate opens.
const longEvent = "long"

func (c *cell) openGate(t *testing.T) { must(t, os.WriteFile(c.journal+".gate", nil, 0o600)) }

func (c *cell) isGateOpen() bool {
	_, err := os.Stat(c.journal + ".gate")
	return err == nil
}

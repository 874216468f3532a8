package events

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/patience"
)

const (
	courierPoll    = 500 * time.Millisecond // how late a new callback gets its first event
	courierTimeout = 30 * time.Second       // for one call
	courierPause   = 10 * time.Second       // between two attempts to reach a callback, at most
	courierEvents  = 100                    // that a courier has

	// courierAhead is how many handled events wait while others are being acknowledged. With those,
	// and one more on each side, up to 20 come again when the leader dies.
	courierAhead = 9

	lastAck = time.Second // for acknowledgements when a courier has to stop

	// A callback that failed gets the event again after firstPause. The pause doubles with each
	// try, up to lastPause.
	firstPause = time.Second
	lastPause  = 5 * time.Minute
)

// courier calls the callback of a durable subscription, one event at a time, while this node leads.
// The fence keeps the courier of an earlier leader, whose process may have been stopped, from
// calling too.
type courier struct {
	*member
	fence
	topic    uint64 // [fsm.Topic].Created
	created  uint64 // of the subscription
	delivery fsm.Delivery
	proxy    *core.Proxy
	stop     context.CancelFunc
	handled  chan uint64   // events to acknowledge
	done     chan struct{} // closed when it has ended, by itself or because of stop
}

// works reports whether the courier goes on with a subscription.
func (c *courier) works(x *fsm.Cursor) bool {
	select {
	case <-c.done:
		return false
	default:
		return c.created == x.Created && c.delivery == x.Delivery
	}
}

// couriers are those of a node, by subscription. One goroutine uses it.
type couriers struct {
	*cursors
	proxy core.ProxyOptions
	all   map[cursorID]*courier
	begin time.Time // when they may begin to call; zero while this node does not lead
}

// look begins and ends couriers, so that there is one for each callback while this node leads.
func (cs *couriers) look() {
	if !cs.isRunning() || !cs.cluster.IsLeader() {
		cs.end()
		return
	}
	if cs.begin.IsZero() {
		cs.begin, cs.all = time.Now().Add(ownerHold), map[cursorID]*courier{}
	}
	seen := map[cursorID]bool{}
	for t := range cs.cluster.LocalView().Topics("") {
		for x := range t.Cursors() {
			if x.Callback == "" {
				continue
			}
			if may, err := cs.rights.mayGet(cs.ctx, t.Name, x.By); err != nil || !may {
				continue // its events wait
			}
			id := cursorID{t.Name, x.Name}
			seen[id] = true
			if old := cs.all[id]; old != nil && old.works(&x) {
				continue
			} else if old != nil {
				old.stop()
			}
			cs.start(id, t.Created, &x)
		}
	}
	for id, c := range cs.all {
		if !seen[id] {
			c.stop()
			delete(cs.all, id)
		}
	}
}

func (cs *couriers) end() {
	for _, c := range cs.all {
		c.stop()
	}
	cs.all, cs.begin = nil, time.Time{}
}

// start begins to call a callback.
func (cs *couriers) start(id cursorID, topic uint64, x *fsm.Cursor) {
	uri, err := python.ParseURI(x.Callback)
	if err != nil {
		cs.log.Error("events: callback in the state", "topic", id.topic, "subscription", id.name, "error", err)
		return
	}
	of, err := cs.of(id)
	if err != nil {
		return
	}
	m, err := of.join(2 * courierTimeout)
	if err != nil {
		return
	}
	c := &courier{member: m, topic: topic, created: x.Created, delivery: x.Delivery, handled: make(chan uint64, courierAhead), done: make(chan struct{})}
	opts := cs.proxy
	opts.Serializer, opts.AwaitOneway, opts.ConnectTimeout, opts.MaxConns, opts.MaxIdle = x.Serializer, true, callbackConnect, 0, 1
	opts.Dial, opts.Plain = c.fenced(opts.Dial), true
	c.proxy = core.NewProxy(uri, opts)
	ctx, stop := context.WithCancel(cs.ctx)
	c.stop = stop
	cs.all[id] = c
	begin := cs.begin
	cs.wg.Go(func() {
		defer close(c.done)
		defer stop()
		defer c.proxy.Close()
		defer c.Close()
		if patience.Pause(ctx, time.Until(begin)) {
			c.run(ctx)
		}
	})
}

func (c *courier) run(ctx context.Context) {
	var acks sync.WaitGroup
	defer acks.Wait()
	defer close(c.handled)
	acks.Go(func() { c.settle(ctx) })
	for ctx.Err() == nil {
		events, err := c.take(ctx, c.member, courierEvents, maxReadWait)
		switch {
		case errors.Is(err, errElsewhere) || isRefused(err):
			return
		case err != nil:
			patience.Pause(ctx, callbackRetry)
		}
		for i := range events {
			c.extend(c.member, []fsm.Range{{First: events[i].Number, Last: events[len(events)-1].Number}})
			if !c.deliver(ctx, &events[i]) {
				return
			}
		}
	}
}

// isRefused reports whether an error says that there is no such topic or subscription any more.
func isRefused(err error) bool {
	e, ok := errors.AsType[*python.Exception](err)
	return ok && e.Attributes[codeAttribute] != nil
}

// deliver calls the callback with an event until it has got it. If it fails then, it gets the event
// again later, and others meanwhile. It returns false if the courier has to stop.
func (c *courier) deliver(ctx context.Context, e *fsm.Event) bool {
	method, args, err := c.message(e)
	begin := time.Now()
	for wait := callbackRetry; err == nil; wait = min(2*wait, courierPause) {
		if !c.confirm(ctx) {
			return false
		}
		calling, cancel := context.WithTimeout(ctx, courierTimeout)
		err = c.call(calling, c.proxy, method, args...)
		cancel()
		if err == nil {
			c.counters.callbacks.Add(1)
			c.handled <- e.Number
			return true
		}
		if _, local := errors.AsType[*core.LocalError](err); local || core.OutcomeOf(err) != core.CallNotExecuted {
			break // it failed, or nobody knows
		}
		if c.id.isOfBus() && time.Since(begin) > callbackPatience {
			c.log.Warn("events: subscriber of the message bus is gone", "topic", c.id.topic, "uri", c.delivery.Callback, "error", err)
			_, _ = c.cursors.run(ctx, removal(c.id)) // or the next courier does it
			return false
		}
		if !patience.Pause(ctx, wait) {
			return false
		}
		err = nil
		c.extend(c.member, []fsm.Range{{First: e.Number, Last: e.Number + courierEvents}})
	}
	c.log.Warn("events: callback failed", "topic", c.id.topic, "subscription", c.id.name, "event", e.Number, "error", err)
	c.retry(c.member, e.Number)
	return ctx.Err() == nil
}

// message returns the call for an event.
func (c *courier) message(e *fsm.Event) (method string, args []any, err error) {
	if len(e.Data) == 0 {
		return "", nil, errMalformed
	}
	if c.id.isOfBus() {
		message, err := busMessage(c.topic, e)
		return "incoming_message", []any{c.id.topic, message}, err
	}
	event, err := callbackEvent(c.id.topic, e)
	return "event", []any{event}, err
}

// callbackEvent returns an event as callbacks get it.
func callbackEvent(topic string, e *fsm.Event) (map[string]any, error) {
	kept := keptEvent(topic, e)
	event, err := kept.dict()
	if err != nil {
		return nil, err
	}
	event["number"] = e.Number
	if e.ID != "" {
		event["id"] = e.ID
	}
	if e.Key != "" {
		event["key"] = e.Key
	}
	return event, nil
}

// confirm makes sure that this node leads.
func (c *courier) confirm(ctx context.Context) bool {
	for !c.leased() {
		start := time.Now()
		if _, err := c.cluster.LeaseView(ctx); err != nil {
			if !patience.Pause(ctx, callbackRetry) {
				return false
			}
			continue
		}
		if !c.cluster.IsLeader() {
			return false
		}
		c.lease(start)
	}
	return ctx.Err() == nil
}

// settle acknowledges the events that the callback has handled, while it handles others.
func (c *courier) settle(ctx context.Context) {
	for number := range c.handled {
		numbers := []uint64{number}
		for len(c.handled) > 0 {
			numbers = append(numbers, <-c.handled)
		}
		for {
			err := c.acknowledge(ctx, c.id, rangesOf(numbers))
			if err == nil || isRefused(err) {
				break
			}
			if !patience.Pause(ctx, callbackRetry) {
				// Another node leads by now, perhaps. It need not deliver them again.
				last, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastAck)
				_ = c.acknowledge(last, c.id, rangesOf(numbers))
				cancel()
				break
			}
		}
	}
}

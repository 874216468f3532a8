package broker

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	pingTimeout         = 10 * time.Second
	connectTimeout      = 2 * time.Second
	callbackGracePeriod = 30 * time.Second       // how long a callback may fail before its subscription ends
	callbackRetry       = 100 * time.Millisecond // first delay between two attempts
	viewTimeout         = 2 * time.Second

	// uncheckedGracePeriod replaces callbackGracePeriod while the node cannot check the callback. It has
	// an end because DNS may fail for the name of a dead program for ever.
	uncheckedGracePeriod = time.Hour

	// reconnectTimeout is how long a retry waits for the handshake of a busy callback. It is long because
	// each abandoned connection stays in the backlog of that port, and a full backlog looks like a dead machine.
	reconnectTimeout = time.Minute
)

// worker delivers live events to one callback, one at a time.
type worker struct {
	*host
	fence
	succession
	siblings     *callbacks // the workers of this node
	assigned     uint64     // [fsm.Subscriber].Assigned, which orders the workers of one callback
	uri          python.URI
	queue        *queue
	proxy        *core.Proxy
	calling      atomic.Bool // an event has left the queue, and may not have been delivered
	modified     uint64      // last known revision of the subscription; subscribing again changes it
	failingSince time.Time   // since when all attempts have failed in a way that ends the subscription; zero if none has
	retired      bool        // another node has taken over, or this one stops
	missed       loss        // what the next event reports
	fedAfter     uint64      // the queue gets the events of durable topics after this revision

	hasTimelyEvents bool // its queue has got a live event that was not late; the router's lock guards this

	passingSince atomic.Pointer[time.Time]  // when its current event or the latest attempt at that began; nil between events
	successor    atomic.Pointer[assignment] // see latestOwner
	cutOffAt     atomic.Uint64              // the latest assignment with which it has tried in vain to renew its lease for viewTimeout, or 0
	stopsAt      atomic.Pointer[time.Time]  // when it begins no further call; nil unless its node stops

	by    atomic.Pointer[[]string] // who subscribed the callback
	topic atomic.Pointer[string]   // of the latest event, in lower case
}

// run delivers the queued events until the queue ends.
func (w *worker) run() {
	defer w.calling.Store(false)
	defer w.queue.discard(dropGone)
	defer w.proxy.Close()
	var inherited uint64
	if w.predecessor.node != "" {
		defer time.AfterFunc(wideQueueTime, func() { w.queue.setWide(false) }).Stop()
		var ok bool
		if inherited, ok = w.inherit(); !ok {
			return
		}
	}
	var one [1]*routed
	for w.ctx.Err() == nil {
		if w.retired {
			w.queue.discard(dropMoved)
			return
		}
		// Set calling before the event leaves the queue. Otherwise hasWork could see an empty queue
		// and no call.
		w.calling.Store(true)
		t := w.queue.take(one[:0], 1, protocol.BatchBytes)
		w.calling.Store(len(t.events) > 0)
		w.missed.add(t.loss)
		switch {
		case len(t.events) == 1:
			if e := t.events[0]; e.revision == 0 || e.revision > inherited {
				w.pass(e)
			}
		case t.ended:
			isDisconnected := t.reason != "" // by the policy of that name
			if !isDisconnected || w.end(t.reason) {
				return
			}
			// The subscription is still listed, so it must get its events.
			if !w.queue.reopen() {
				return
			}
		default:
			w.queue.wait(w.ctx, heartbeat)
		}
	}
}

// pass delivers an event, or counts it as missed.
func (w *worker) pass(e *routed) {
	w.passingSince.Store(new(time.Now()))
	defer w.passingSince.Store(nil)
	if w.deliver(e, w.missed) {
		w.missed = loss{}
	} else {
		w.missed.lost++
	}
	if w.isHung() && w.successor.Load() != nil {
		w.retired = true // the successor has stopped waiting
	}
}

// eventDict returns an event as callbacks get it.
func eventDict(e *protocol.Event) (map[string]any, error) {
	message, err := e.Message()
	if err != nil {
		return nil, err
	}
	return map[string]any{"msg": message, "subject": e.Topic, "time": float64(e.Time.UnixNano()) / 1e9}, nil
}

// deliver calls the callback with an event, and retries as long as the call certainly did not
// execute. It returns false if the callback may not have got the event.
func (w *worker) deliver(e *routed, missed loss) bool {
	topic := foldTopic(e.Topic)
	w.topic.Store(&topic)
	may, err := w.auth.mayReceive(w.ctx, topic, *w.by.Load()...)
	for err != nil && deadline.Sleep(w.ctx, 100*time.Millisecond) { // a node that has just started asks the others for the rules
		may, err = w.auth.mayReceive(w.ctx, topic, *w.by.Load()...)
	}
	if !may {
		w.drop(dropDenied, 1)
		return false
	}
	event, err := eventDict(&e.Event)
	if err != nil {
		w.log.Warn("events: event cannot be decoded", "error", err)
		w.drop(dropFailed, 1)
		return false
	}
	switch {
	case missed.gap != "":
		event["lost"] = -1
	case missed.lost > 0:
		event["lost"] = missed.lost
	}
	retry := backoff.New(callbackRetry, time.Second)
	for first := true; ; first = false {
		isBusy := !first && w.isBusy(w.reconnect())
		if !w.confirmOwnership() {
			w.drop(dropMoved, 1)
			return false
		}
		if isBusy {
			w.failingSince = time.Time{}
		} else {
			err := w.attempt(event)
			if again, delivered := w.record(err); !again {
				return delivered
			}
		}
		if !retry.Wait(w.ctx) {
			return false
		}
	}
}

// reconnect connects before the lease is renewed, since connecting may take longer than the lease lasts.
func (w *worker) reconnect() error {
	ctx, cancel := context.WithTimeout(core.WithConnectTimeout(w.ctx, 0), reconnectTimeout)
	defer cancel()
	err := w.proxy.Ping(ctx)
	w.queue.setUnreachable(err != nil)
	return err
}

// attempt calls the callback once.
func (w *worker) attempt(event map[string]any) error {
	w.passingSince.Store(new(time.Now())) // the wait for a lease is not part of the call
	// The call has no deadline: Python would keep running it, concurrently with the next one.
	hangs := time.AfterFunc(callbackGracePeriod, func() { w.queue.setUnreachable(true) })
	err := w.call(w.ctx, w.proxy, eventMethod, event)
	w.checkConnection(w.ctx, w.proxy)
	hangs.Stop()
	if !errors.Is(err, errFenced) {
		w.queue.setUnreachable(resultOf(err).failsAllEvents())
	}
	return err
}

// record counts the outcome of a call, and reports whether to retry and whether the event was
// delivered.
func (w *worker) record(err error) (again, delivered bool) {
	switch resultOf(err) {
	case callbackRaised: // the callback got the event, so it counts as delivered
		w.log.Warn("events: callback raised an exception", "uri", w.uri.String(), "error", err)
		fallthrough
	case callbackReturned:
		w.failingSince = time.Time{}
		w.counters.callbacks.Add(1)
		return false, true
	case eventUnreadable:
		w.log.Warn("events: dropped an event that the callback cannot decode", "uri", w.uri.String(), "error", err)
		w.failingSince = time.Time{}
		w.drop(dropFailed, 1)
		return false, false
	case callbackLost:
		// A live daemon closes the connection too, if the method raises a CommunicationError. A dead one
		// fails the next connection.
		w.log.Warn("events: callback has closed the connection without an answer", "uri", w.uri.String(), "error", err)
		w.failingSince = time.Time{}
		w.drop(dropFailed, 1)
		return false, false
	case callbackLacksMethod:
		w.log.Warn("events: callback cannot be called", "uri", w.uri.String(), "error", err)
		w.drop(dropFailed, 1)
		w.giveUp(err)
		return false, false
	}
	if errors.Is(err, errFenced) { // This node's lease has expired, which says nothing about the callback.
		return true, false
	}
	if w.isBusy(err) {
		w.failingSince = time.Time{}
		return true, false
	}
	return !w.giveUp(err), false
}

// confirmOwnership renews the lease if necessary, and waits while there is no quorum. It returns
// false if the callback has another worker that no longer waits for this one, or if the node stops.
func (w *worker) confirmOwnership() bool {
	if w.leased() && !w.isOutOfTime() {
		return w.ctx.Err() == nil
	}
	defer w.cutOffAt.Store(0)
	for began := time.Now(); !w.leased() && !w.isOutOfTime(); {
		start, owner := time.Now(), w.latestOwner()
		if owner.assigned != w.assigned {
			if may, _ := w.mayFinish(owner.node); may {
				w.lease(start)
				continue
			}
		}
		start = time.Now() // a refusal takes as long as a lease lasts
		ctx, cancel := context.WithTimeout(w.ctx, viewTimeout)
		view, err := w.cluster.View(ctx)
		cancel()
		if err != nil {
			if time.Since(began) >= viewTimeout {
				w.cutOffAt.Store(owner.assigned)
			}
			if !deadline.Sleep(w.ctx, callbackRetry) {
				return false
			}
			continue
		}
		sub, ok := view.Subscriber(w.uri.String())
		may, isRefused := ok, !ok
		if ok && sub.Assigned != w.assigned {
			may, isRefused = w.mayFinish(sub.Owner)
		}
		if isRefused || w.ctx.Err() != nil {
			w.retired = true
			return false
		}
		if !may {
			continue // the leader will give the callback to another node
		}
		if sub.Modified != w.modified { // it has subscribed again
			w.modified, w.failingSince = sub.Modified, time.Time{}
		}
		w.lease(start)
	}
	w.retired = w.isOutOfTime()
	return !w.retired && w.ctx.Err() == nil
}

// isHung reports whether the current event has taken longer than a successor waits.
func (w *worker) isHung() bool {
	since := w.passingSince.Load()
	return since != nil && time.Since(*since) >= predecessorTimeout
}

func (w *worker) isOutOfTime() bool {
	stopsAt := w.stopsAt.Load()
	return stopsAt != nil && !time.Now().Before(*stopsAt)
}

// hasWork reports whether a call is running, or whether the worker has events and can deliver them.
func (w *worker) hasWork() bool {
	hasEvents := w.queue.waiting() > 0 || w.calling.Load()
	isStuck := w.cutOffAt.Load() == w.latestOwner().assigned || w.isOutOfTime() || w.queue.isUnreachable()
	return (hasEvents && !isStuck) || w.inflight.Load() > 0
}

// giveUp records a failure. It ends the subscription if the callback has failed for too long, and reports
// whether it did. A callback may only be busy, so it stays for as long as its port accepts connections,
// also if that is the port of a proxy whose server is dead.
func (w *worker) giveUp(cause error) bool {
	if w.failingSince.IsZero() {
		w.failingSince = time.Now()
	}
	if w.isExcused(cause, w.failingSince) || time.Since(w.failingSince) < callbackGracePeriod {
		return false
	}
	return w.end("callback fails: " + cause.Error())
}

// end ends the subscription, unless its program has subscribed again. It reports whether it did.
func (w *worker) end(reason string) bool {
	ctx, cancel := context.WithTimeout(w.ctx, viewTimeout)
	defer cancel()
	r, err := w.cluster.Apply(ctx, fsm.Command{Kind: fsm.KindUnsubscribe, Name: w.uri.String(), IfModified: w.modified,
		Actor: w.self, Reason: reason})
	if err != nil {
		w.log.Warn("events: end a subscription", "uri", w.uri.String(), "error", err)
		return false
	}
	if r.Count == 0 {
		return false
	}
	w.log.Warn("events: subscription ended", "uri", w.uri.String(), "reason", reason)
	return true
}

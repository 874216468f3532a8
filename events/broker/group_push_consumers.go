package broker

import (
	"context"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	pushPoll = 500 * time.Millisecond // delay until a new callback gets its first event

	// A program that restarts subscribes with a new URI. The old one is removed when it has been
	// unreachable for consumerExpiry while another callback works, or at once if the subscription has
	// more than manyConsumers. The latest callback always stays.
	consumerExpiry = time.Hour
	manyConsumers  = 256
)

// pushConsumers holds the push consumers of a node. One goroutine uses it.
type pushConsumers struct {
	*cursors
	proxy core.ProxyOptions
	all   map[pushConsumerID]*pushConsumer
	begin time.Time // when the previous leader's lease has expired; zero on a follower
}

type pushConsumerID struct {
	subscription uint64 // [fsm.Cursor].Created
	uri          string
}

// reconcile starts and stops push consumers, so that each callback has one while this node is the
// leader and is not stopping. It returns the problems of the callbacks.
func (cs *pushConsumers) reconcile() (problems []Problem) {
	if !cs.isRunning() || !cs.cluster.IsLeader() || cs.stopping.Load() {
		cs.begin = time.Time{}
	} else if cs.begin.IsZero() {
		cs.begin = time.Now().Add(takeoverDelay)
	}
	if cs.begin.IsZero() && len(cs.all) == 0 {
		return nil
	}
	v, subscribed := cs.cluster.LocalView(), map[pushConsumerID]bool{}
	for t := range v.Topics("") {
		for x := range t.Cursors() {
			consumers := consumersOf(v, &x)
			for _, l := range consumers {
				subscribed[pushConsumerID{x.Created, l.uri}] = true
			}
			if len(consumers) > 0 && !cs.begin.IsZero() {
				problems = append(problems, cs.serve(&t, &x, consumers, timeoutOf(v, &x))...)
			}
		}
	}
	for id, c := range cs.all {
		if !subscribed[id] {
			c.abort()
		} else if cs.begin.IsZero() {
			c.stop()
		}
		if c.isDone() {
			delete(cs.all, id)
		}
	}
	return problems
}

func (c *pushConsumer) isDone() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// serve gives each permitted callback of a subscription a push consumer, and returns their
// problems.
func (cs *pushConsumers) serve(t *fsm.Topic, x *fsm.Cursor, consumers []consumer, timeout time.Duration) (problems []Problem) {
	report := func(kind protocol.ProblemKind, format string, args ...any) {
		problems = append(problems, Problem{Topic: t.Name, Subscription: x.Name, Kind: kind, Detail: fmt.Sprintf(format, args...)})
	}
	var active []*pushConsumer
	denied := 0
	for _, l := range consumers {
		id := pushConsumerID{x.Created, l.uri}
		c := cs.all[id]
		may, err := cs.auth.mayReceive(cs.ctx, t.Name, l.by)
		if !may && err == nil {
			denied++
		}
		if may && (c == nil || c.isDone()) {
			c = cs.start(t, x, l, timeout)
		}
		switch {
		case c == nil:
		case !may || !c.configure(l, timeout):
			c.stop()
		default:
			active = append(active, c)
		}
	}

	now, working := time.Now(), 0
	var latest *pushConsumerState // state of the latest unreachable callback
	var overdue *pushConsumerState
	for _, c := range active {
		s := c.state()
		if s.failure.persists(now) {
			latest = &s
		} else {
			working++
		}
		if s.isOverdue(now, timeout) {
			overdue = &s
		}
	}
	for _, c := range active {
		c.markRemovable(now, working > 0, len(consumers) > manyConsumers)
	}

	if overdue != nil {
		report(protocol.ProblemOverdue, "the call of %s for event %d has been running for %v; restart that program if it hangs. "+
			"If it is dead and its proxy leaves new connections open, close its connection at the proxy",
			overdue.uri, overdue.offset, now.Sub(overdue.calling).Round(time.Second))
	}
	if working > 0 {
		return problems
	}
	switch pending := t.Backlog(x, now.UnixNano(), nil).Ready; {
	case pending == 0:
	case latest != nil:
		report(protocol.ProblemUnreachable, "%d events wait, and no callback can be called (%s: %v); start a subscriber, or remove the subscription", pending, latest.uri, latest.failure.err)
	case denied > 0:
		report(protocol.ProblemDenied, "%d events wait, and the ACL denies subscribe:%s to those who subscribed the callbacks", pending, t.Name)
	}
	return problems
}

// configure applies the current settings. It returns false if they require a new push consumer.
func (c *pushConsumer) configure(l consumer, timeout time.Duration) bool {
	c.stateMu.Lock()
	defer c.stateMu.Unlock()
	if l.serializer != c.consumer.serializer {
		return false
	}
	c.consumer, c.timeout = l, timeout
	return true
}

// markRemovable decides whether the callback is removed at its next failure.
func (c *pushConsumer) markRemovable(now time.Time, othersWork, crowded bool) {
	c.stateMu.Lock()
	defer c.stateMu.Unlock()
	c.removable = c.consumer.document != "" && c.failure.persists(now) && (crowded || (othersWork && now.Sub(c.failure.since) > consumerExpiry))
}

// pushConsumerState is a snapshot of a push consumer, for the health check.
type pushConsumerState struct {
	uri     string
	failure failure
	offset  uint64    // event of the oldest running call
	calling time.Time // start of that call; zero if there is none
}

func (c *pushConsumer) state() pushConsumerState {
	c.stateMu.Lock()
	defer c.stateMu.Unlock()
	s := pushConsumerState{uri: c.consumer.uri, failure: c.failure}
	for offset, since := range c.running {
		if s.calling.IsZero() || since.Before(s.calling) {
			s.offset, s.calling = offset, since
		}
	}
	return s
}

func (s *pushConsumerState) isOverdue(now time.Time, timeout time.Duration) bool {
	if timeout == 0 {
		timeout = longCall
	}
	return !s.calling.IsZero() && now.Sub(s.calling) > timeout
}

// start starts a push consumer for a callback. It returns nil if it cannot.
func (cs *pushConsumers) start(t *fsm.Topic, x *fsm.Cursor, l consumer, timeout time.Duration) *pushConsumer {
	uri, err := python.ParseURI(l.uri)
	if err != nil {
		cs.log.Error("events: callback in the state", "topic", t.Name, "subscription", x.Name, "error", err)
		return nil
	}
	of, err := cs.get(cursorID{t.Name, x.Name})
	if err != nil {
		return nil
	}
	m, err := of.join(memberOptions{ackWait: pushAckWait, receipts: true, address: l.uri, identity: identityOf(l.by)})
	if err != nil {
		return nil
	}
	m.ahead = &readAhead{subscription: x.Created}
	c := &pushConsumer{member: m, topic: t.Created, consumer: l, timeout: timeout, running: map[uint64]time.Time{},
		handled: make(chan uint64, maxQueuedAcks), slots: make(chan struct{}, maxOverdue), done: make(chan struct{})}
	c.proxy = c.newProxy(uri, cs.proxy, &cs.probers, l.serializer, func() bool {
		c.stateMu.Lock()
		by := c.consumer.by
		c.stateMu.Unlock()
		return cs.auth.mayCallBack(cs.ctx, uri, c.method(), c.id.topic, by)
	})
	life, abort := context.WithCancel(cs.ctx)
	ctx, stop := context.WithCancel(life)
	c.stop, c.abort = stop, abort
	cs.all[pushConsumerID{x.Created, l.uri}] = c
	begin := cs.begin
	cs.pushing.Add(1)
	cs.wg.Go(func() {
		select {
		case <-c.deposed:
			stop()
			c.reserveRunning(life)
		case <-life.Done():
		}
	})
	cs.wg.Go(func() {
		defer cs.pushing.Add(-1)
		defer abort()
		defer c.proxy.Close()
		defer c.Close()
		if deadline.Sleep(ctx, time.Until(begin)) {
			c.run(ctx, life)
		}
		close(c.done)
		c.calls.Wait() // overdue calls keep their events
	})
	return c
}

// awaitPushConsumers lets the running calls of a draining node return, for as long as there is a quorum
// that can take their acknowledgements.
func (cs *cursors) awaitPushConsumers(ctx context.Context) {
	for cs.pushing.Load() > 0 {
		checking, cancel := context.WithTimeout(ctx, viewTimeout)
		_, err := cs.cluster.View(checking)
		cancel()
		if err != nil || !deadline.Sleep(ctx, leadershipPoll) {
			return
		}
	}
}

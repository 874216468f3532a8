package events

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/beat"
)

const (
	leadPoll  = 100 * time.Millisecond // how late a node learns that it does not lead any more
	sweepPoll = 10 * time.Second       // how late it forgets subscriptions that were removed

	minAckWait     = time.Second
	maxAckWait     = 24 * time.Hour
	defaultAckWait = 30 * time.Second
	maxTries       = 1_000_000
)

// cursors are the durable subscriptions that this node serves while it leads. Which subscriber has
// which event is known to the leader alone. What is acknowledged is in the replicated state, so the
// next leader hands out nothing that was.
type cursors struct {
	*durable

	mu      sync.Mutex
	all     map[cursorID]*cursor
	members map[string]*member // by id
	reigns  chan struct{}      // closed when this node does not lead any more; nil while it does not
}

type cursorID struct{ topic, name string }

// cursor hands out the events of a durable subscription.
type cursor struct {
	*cursors
	id    cursorID
	reign chan struct{} // closed when the node does not lead any more

	mu       sync.Mutex // guards what follows
	handouts handouts
	freed    chan struct{} // closed and replaced when an event can be had before its time is over
}

// member is a subscriber of a durable subscription.
type member struct {
	*cursor
	key     string        // in cursors.members
	ackWait time.Duration // how long it may keep an event
	grant   *grant
	gone    bool // cursor.mu guards it
}

// Close lets others have what the subscriber has, and gives it nothing more. It is called when its
// connection has ended.
func (m *member) Close() error {
	m.cursors.mu.Lock()
	delete(m.members, m.key)
	m.cursors.mu.Unlock()
	m.cursor.mu.Lock()
	defer m.cursor.mu.Unlock()
	m.gone = true
	m.handouts.release(m, time.Now())
	m.wakeLocked()
	return nil
}

// join adds a subscriber to a subscription.
func (c *cursor) join(ackWait time.Duration) (*member, error) {
	var random [16]byte
	rand.Read(random[:])
	m := &member{cursor: c, key: hex.EncodeToString(random[:]), ackWait: ackWait, grant: &grant{topics: []string{c.id.topic}}}
	c.cursors.mu.Lock()
	defer c.cursors.mu.Unlock()
	switch {
	case c.reigns != c.reign:
		return nil, errElsewhere
	case len(c.members) >= maxStreams:
		return nil, python.PyroError.New("this node has %d durable subscribers already, which is the most", maxStreams)
	}
	c.members[m.key] = m
	return m, nil
}

// member returns the subscriber with that key, or nil.
func (cs *cursors) member(key string) *member {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return cs.members[key]
}

// errElsewhere means that another node leads.
var errElsewhere = errors.New("events: this node does not lead")

// follow forgets who has which event when this node does not lead any more, and has couriers call
// the callbacks while it does.
func (cs *cursors) follow(proxy core.ProxyOptions) {
	callbacks := &couriers{cursors: cs, proxy: proxy}
	defer callbacks.end()
	defer cs.resign()
	for looked, swept := (time.Time{}), (time.Time{}); ; {
		period := leadPoll
		if !cs.cluster.LocalView().HasTopics() {
			period = courierPoll
		}
		if !beat.Wait(cs.ctx, period) {
			return
		}
		if !cs.cluster.IsLeader() {
			cs.resign()
		}
		if time.Since(looked) > courierPoll-leadPoll/2 {
			callbacks.look()
			looked = time.Now()
		}
		if time.Since(swept) >= sweepPoll {
			cs.sweep()
			swept = time.Now()
		}
	}
}

func (cs *cursors) resign() {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.reigns != nil {
		close(cs.reigns)
		cs.reigns, cs.all, cs.members = nil, nil, nil
	}
}

// sweep drops the subscriptions that are not there any more.
func (cs *cursors) sweep() {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	v := cs.cluster.LocalView() // has every subscription in cs.all, unless it was removed
	maps.DeleteFunc(cs.all, func(id cursorID, _ *cursor) bool {
		t, _ := v.Topic(id.topic)
		_, ok := t.Cursor(id.name)
		return !ok
	})
}

// of returns a durable subscription that this node serves. The error is errElsewhere if another one
// does.
func (cs *cursors) of(id cursorID) (*cursor, error) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if !cs.isRunning() || !cs.cluster.IsLeader() {
		return nil, errElsewhere
	}
	if cs.reigns == nil {
		cs.reigns, cs.all, cs.members = make(chan struct{}), map[cursorID]*cursor{}, map[string]*member{}
	}
	c := cs.all[id]
	if c == nil {
		c = &cursor{cursors: cs, id: id, reign: cs.reigns, freed: make(chan struct{})}
		cs.all[id] = c
	}
	return c, nil
}

// resume lets a subscriber keep events that it had from another leader, as far as nobody else has
// them.
func (c *cursor) resume(ctx context.Context, m *member, held []fsm.Range) ([]fsm.Range, error) {
	view, err := c.cluster.LeaseView(ctx)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.handouts.learn(view, c.id.topic, c.id.name)
	now := time.Now()
	var kept []uint64
	looked := 0
	for _, r := range held {
		for n := max(r.First, c.handouts.next()); n <= min(r.Last, c.handouts.last) && looked < maxHandouts; n++ {
			if looked++; c.handouts.claim(n, m, now, now.Add(m.ackWait)) > 0 {
				kept = append(kept, n)
			}
		}
	}
	return rangesOf(kept), nil
}

// take hands up to most events, at least one, to a subscriber. If there are none it waits, and then
// returns none.
func (c *cursor) take(ctx context.Context, m *member, most int, wait time.Duration) ([]fsm.Event, error) {
	c.arrivals.expect(c.id.topic)
	defer c.arrivals.leave(c.id.topic)
	over := time.NewTimer(wait)
	defer over.Stop()
	for {
		more := c.arrivals.next(c.id.topic)
		view, err := c.cluster.LeaseView(ctx)
		if err != nil {
			return nil, unavailable(err)
		}
		events, again, err := c.hand(ctx, view, m, most)
		if err != nil || len(events) > 0 {
			return events, err
		}
		select {
		case <-more:
		case <-again.freed:
		case <-again.later:
		case <-over.C:
			return nil, nil
		case <-c.reign:
			return nil, errElsewhere
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// occasion is when a subscriber should ask again.
type occasion struct {
	freed <-chan struct{}
	later <-chan time.Time
}

// hand hands over what there is at the moment.
func (c *cursor) hand(ctx context.Context, v *fsm.View, m *member, most int) (events []fsm.Event, again occasion, err error) {
	c.mu.Lock()
	known := c.handouts.learn(v, c.id.topic, c.id.name)
	from, later := c.handouts.available(time.Now())
	size := c.handouts.bytes(most)
	again.freed = c.freed
	gone := m.gone
	c.mu.Unlock()
	switch {
	case gone || !c.cluster.IsLeader():
		return nil, again, errElsewhere
	case !known:
		return nil, again, refusal(c.id.topic, fsm.Result{Code: fsm.UnknownCursor})
	case from == 0:
		if !later.IsZero() {
			again.later = time.After(time.Until(later))
		}
		return nil, again, nil
	}
	found, err := c.cluster.ReadEvents(ctx, c.id.topic, from, size)
	if err != nil {
		return nil, again, unavailable(err)
	}
	events, dead := c.claim(found, m, most)
	for i := range dead {
		c.bury(ctx, &dead[i])
	}
	if len(events) == 0 { // others were faster, or there is something behind the dead
		now := make(chan struct{})
		close(now)
		again.freed = now
	}
	return events, again, nil
}

// claim gives a subscriber those events that nobody else has. Dead are those that were tried too
// often.
func (c *cursor) claim(found []fsm.Event, m *member, most int) (events, dead []fsm.Event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	tries := c.handouts.cursor.Tries
	for _, e := range found {
		if len(events) == most || m.gone {
			break
		}
		switch try := c.handouts.claim(e.Number, m, now, now.Add(m.ackWait)); {
		case try == 0:
		case tries > 0 && try > tries:
			dead = append(dead, e)
		default:
			if try > 1 {
				c.counters.redelivered.Add(1)
			}
			events = append(events, e)
		}
	}
	return events, dead
}

// bury moves an event that nobody could handle to the topic that the subscription has for them. If
// that fails, it is tried again when the event's time is over.
func (c *cursor) bury(ctx context.Context, e *fsm.Event) {
	c.mu.Lock()
	x := c.handouts.cursor
	c.mu.Unlock()
	// The event has an id, in case that the leader ends before the next step.
	dead := fsm.NewEvent{ID: fmt.Sprintf("%d/%d", x.Created, e.Number), Key: e.Key, Data: e.Data}
	_, err := c.run(ctx, fsm.Command{Kind: fsm.KindAppend, Name: x.Dead, Events: []fsm.NewEvent{dead}})
	if err == nil {
		err = c.acknowledge(ctx, c.id, []fsm.Range{{First: e.Number, Last: e.Number}})
	}
	if err == nil {
		c.counters.dead.Add(1)
	}
	c.log.Warn("events: nobody could handle an event", "topic", c.id.topic, "subscription", c.id.name, "event", e.Number, "moved to", x.Dead, "error", err)
}

// extend lets a subscriber have events for as long again.
func (c *cursor) extend(m *member, ranges []fsm.Range) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.handouts.extend(ranges, m, time.Now().Add(m.ackWait))
}

// retry lets a subscriber that failed with an event, or another one, have it again after a pause,
// which grows with each try.
func (c *cursor) retry(m *member, number uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	place, ok := c.handouts.find(number)
	if !ok || c.handouts.out[place].to != m {
		return
	}
	x := &c.handouts.out[place]
	x.to, x.until = nil, time.Now()
	if most := c.handouts.cursor.Tries; most == 0 || x.tries < most {
		x.until = x.until.Add(min(firstPause<<min(x.tries-1, 20), lastPause))
	}
	c.wakeLocked()
}

func (c *cursor) wakeLocked() {
	close(c.freed)
	c.freed = make(chan struct{})
}

// acknowledge notes that events need not be handed out again. When it returns without an error, no
// leader will. Any node can do it.
func (cs *cursors) acknowledge(ctx context.Context, id cursorID, ranges []fsm.Range) error {
	if _, err := cs.run(ctx, fsm.Command{Kind: fsm.KindAck, Name: id.topic, Cursor: &fsm.Cursor{Name: id.name, Acked: ranges}}); err != nil {
		return err
	}
	cs.mu.Lock()
	c := cs.all[id]
	cs.mu.Unlock()
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	wasFull := c.handouts.isFull()
	c.handouts.learn(c.cluster.LocalView(), id.topic, id.name)
	if wasFull {
		c.wakeLocked()
	}
	return nil
}

// deliverySettings are what a subscriber wants of a durable subscription.
type deliverySettings struct {
	from  uint64 // the first event of a new one; 0 means the next that comes
	again bool   // the subscription was there before: do not make it anew if it was removed
	fsm.Delivery
}

// ensure makes a durable subscription, or changes it. Zero values leave what it has.
func (cs *cursors) ensure(ctx context.Context, id cursorID, want deliverySettings) error {
	view, err := cs.cluster.View(ctx)
	if err != nil {
		return unavailable(err)
	}
	t, ok := view.Topic(id.topic)
	if !ok {
		return refusal(id.topic, fsm.Result{Code: fsm.UnknownTopic})
	}
	old, known := t.Cursor(id.name)
	if !known && want.again {
		return refusal(id.topic, fsm.Result{Code: fsm.UnknownCursor})
	}
	if known && (old.Callback == "") != (want.Callback == "") {
		return python.ValueError.New("subscription %s of topic %s: it has a callback, or its subscribers ask for events, and cannot have both", quoted(id.name), quoted(id.topic))
	}
	d := want.Delivery
	d.Tries, d.Dead = cmp.Or(d.Tries, old.Tries), cmp.Or(d.Dead, old.Dead)
	if d.Tries > 0 {
		d.Dead = foldTopic(cmp.Or(d.Dead, deadTopic(id)))
		if err := CheckTopic(d.Dead); err != nil {
			return python.ValueError.New("topic for dead events: %v", err)
		}
		_, exists := view.Topic(d.Dead)
		if err := cs.permitDead(ctx, id, d.Dead, exists || d.Dead == old.Dead); err != nil {
			return err
		}
		if !exists {
			if err := cs.create(ctx, d.Dead, fsm.Limits{}, ""); err != nil {
				return err
			}
		}
	}
	by := "" // those who ask for events have to show their rights each time
	if d.Callback != "" {
		by = cs.rights.Who(ctx)
	}
	if known && d == old.Delivery && by == old.By {
		return nil
	}
	_, err = cs.run(ctx, fsm.Command{Kind: fsm.KindPutCursor, Actor: by, Name: id.topic, Cursor: &fsm.Cursor{Name: id.name, Next: want.from, Delivery: d}})
	return err
}

// permitDead returns nil if the caller may have the events go to a topic that nobody could handle.
// That of the subscription itself needs no right.
func (cs *cursors) permitDead(ctx context.Context, id cursorID, dead string, exists bool) error {
	if dead == foldTopic(deadTopic(id)) {
		return nil
	}
	if !exists {
		if err := cs.rights.Check(ctx, registerAction, dead); err != nil {
			return err
		}
	}
	return cs.rights.Check(ctx, publishAction, dead)
}

// deadTopic is where the events go that no subscriber could handle, unless the subscription says
// otherwise.
func deadTopic(id cursorID) string { return "dead." + id.topic + "." + id.name }

package broker

import (
	"cmp"
	"context"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
)

// The default errors of a dead letter, used if no worker has reported an error.
const (
	givenBackError = "the worker gave the job back without an error"
	vanishedError  = "the worker did not acknowledge the job: it died, lost its connection, or exceeded ack_wait"
)

// death is an event that is to become a dead letter.
type death struct {
	fsm.Event
	attempts int
	cause    string
	life     uint64 // [fsm.Scheduled.Life]
}

// death describes a delivery that has used up its attempts.
func (x *pendingDelivery) death(e fsm.Event) death {
	cause := vanishedError
	if x.retried == x.attempts {
		cause = cmp.Or(x.cause, givenBackError)
	}
	return death{Event: e, attempts: x.attempts, cause: cause, life: x.life}
}

// deadLetter moves an event to the subscription's dead-letter topic. After a failure the event
// becomes available again, and is retried, after deadLetterRetry.
func (c *cursor) deadLetter(ctx context.Context, d *death) {
	c.mu.Lock()
	x := c.pending.cursor
	c.mu.Unlock()
	err := c.bury(ctx, c.id, &x, d)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.health.deadLetter.record(err)
}

// bury appends a dead letter to the topic x.Dead, and acknowledges its event. Any node can call it.
func (cs *cursors) bury(ctx context.Context, id cursorID, x *fsm.Cursor, d *death) error {
	buried, err := cs.commitLetter(ctx, id, x, d)
	if err == nil {
		cs.counters.dead.Add(uint64(buried))
		cs.count(id, outcomes.Update{Dead: float64(buried)})
	}
	if err != nil || buried > 0 {
		cs.log.Warn("events: an event has exhausted its delivery attempts", "topic", id.topic, "subscription", id.name, "event", d.Number, "moved to", x.Dead, "error", err)
	}
	return err
}

// commitLetter writes a dead letter with its details, and acknowledges the event, in one command.
// It returns 0 if another call has ended the event first.
func (cs *cursors) commitLetter(ctx context.Context, id cursorID, x *fsm.Cursor, d *death) (buried int, err error) {
	r, err := cs.run(ctx, fsm.Command{
		Kind: fsm.KindBury, Name: id.topic, Cursor: withDeadTopic(x, x.Dead), Expect: d.life,
		Events: []fsm.NewEvent{{Key: d.Key, Data: d.Data}},
		Letter: &fsm.Letter{
			ID: d.ID, Topic: id.topic, Group: id.name, Number: d.Number, Time: d.Time,
			Attempts: d.attempts, Error: protocol.ShortenError(d.cause),
		},
	})
	if err == nil {
		cs.refresh(id)
	}
	return r.Count, err
}

// withDeadTopic returns the cursor by which a command identifies a subscription and its dead-letter
// topic.
func withDeadTopic(x *fsm.Cursor, dead string) *fsm.Cursor {
	return &fsm.Cursor{Name: x.Name, Created: x.Created, Dead: dead}
}

// callReject makes dead letters of events at once. Like a retry, it works at any node.
func (cs *cursors) callReject(ctx context.Context, args []any) (any, error) {
	o, err := cs.outcomeOf(ctx, args[0], args[1], args[2], args[3], args[4], args[5])
	if err != nil {
		return nil, err
	}
	view, err := cs.currentView(ctx)
	if err != nil {
		return nil, err
	}
	t, x, err := o.subscriptionIn(view)
	if err != nil {
		return nil, err
	}
	// Without a limit on attempts, the dead-letter topic was not created, nor its permission checked,
	// at subscription time.
	if _, exists := view.Topic(x.Dead); x.Tries == 0 || !exists {
		if x.Dead, err = cs.prepareDead(ctx, view, o.id, x.Dead, ""); err != nil {
			return nil, err
		}
	}
	o.cause = cmp.Or(o.cause, "the worker rejected the job")
	for _, hold := range o.holds {
		if err := cs.buryHeld(ctx, &o, &t, &x, hold); err != nil {
			return nil, err
		}
	}
	cs.countFailed(o.id, cmp.Or(o.class, outcomes.Rejected), o.holds...)
	return nil, nil
}

// buryExhausted dead-letters the events whose last attempt has failed, with the worker's error, and
// returns the remaining events. An event that it fails to bury is returned too. The leader buries
// that event later, without the worker's error.
func (cs *cursors) buryExhausted(ctx context.Context, o *outcome) (others []protocol.Hold) {
	_, x, _ := o.subscriptionIn(cs.cluster.LocalView())
	isLast := func(hold protocol.Hold) bool { return x.Tries > 0 && hold.Attempt >= x.Tries }
	if o.cause == "" || !slices.ContainsFunc(o.holds, isLast) {
		return o.holds
	}
	view, err := cs.currentView(ctx)
	if err != nil {
		return o.holds
	}
	t, x, err := o.subscriptionIn(view) // isLast now goes by the confirmed setting
	if err != nil {
		return o.holds
	}
	for _, hold := range o.holds {
		if !isLast(hold) || cs.buryHeld(ctx, o, &t, &x, hold) != nil {
			others = append(others, hold)
		}
	}
	return others
}

// buryHeld makes a dead letter of an event that a worker has, unless it is no longer pending.
func (cs *cursors) buryHeld(ctx context.Context, o *outcome, t *fsm.Topic, x *fsm.Cursor, hold protocol.Hold) error {
	if !t.IsPending(x, hold.Offset) {
		return nil
	}
	scheduled, _ := x.Schedule.Get(hold.Offset)
	e, found, err := cs.readJob(ctx, o.id.topic, hold.Offset, scheduled.Letter)
	if err != nil {
		return unavailable(err)
	}
	if !found { // retention has just dropped it
		return cs.acknowledge(ctx, o.id, x.Created, []fsm.Range{{First: hold.Offset, Last: hold.Offset}})
	}
	return cs.bury(ctx, o.id, x, &death{Event: e, attempts: hold.Attempt, cause: o.cause, life: scheduled.Life()})
}

// prepareDead checks and creates the dead-letter topic of a subscription, and returns its name. An empty
// name stands for the default. Permitted is the topic that the subscription has used so far.
func (cs *cursors) prepareDead(ctx context.Context, view *fsm.View, id cursorID, name, permitted string) (string, error) {
	name = foldTopic(cmp.Or(name, deadTopic(id)))
	if err := checkTopic(name); err != nil {
		return "", python.ValueError.New("topic for dead events: %v", err)
	}
	if name == id.topic && name != permitted {
		return "", python.ValueError.New("dead-letter topic %s: want another one than the topic of the subscription", quoted(name))
	}
	_, exists := view.Topic(name)
	if err := cs.permitDead(ctx, id, name, exists || name == permitted); err != nil || exists {
		return name, err
	}
	_, err := cs.createIfMissing(ctx, name, fsm.Limits{}, "")
	return name, err
}

// permitDead checks that the caller may use dead as a dead-letter topic. The subscription's default
// one needs no permission.
func (cs *cursors) permitDead(ctx context.Context, id cursorID, dead string, exists bool) error {
	if dead == foldTopic(deadTopic(id)) {
		return nil
	}
	if !exists {
		if err := cs.auth.Check(ctx, registerAction, dead); err != nil {
			return err
		}
	}
	return cs.auth.Check(ctx, publishAction, dead)
}

// deadTopic returns the default dead-letter topic of a subscription.
func deadTopic(id cursorID) string { return "dead." + id.topic + "." + id.name }

// withoutLetters returns events without the details of dead letters, which clients cannot decode unless they
// ask for them. It does not change its argument, which other readers may share.
func withoutLetters(events []fsm.Event) []fsm.Event {
	if !slices.ContainsFunc(events, func(e fsm.Event) bool { return e.Letter != nil }) {
		return events
	}
	plain := slices.Clone(events)
	for i := range plain {
		plain[i].Letter = nil
	}
	return plain
}

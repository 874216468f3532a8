package broker

import (
	"cmp"
	"context"
	"strconv"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// A requeued event is not published again. It returns to the schedule of its subscription under its old
// offset, so nobody else sees it. Once its topic has dropped it, it is read from its dead letter.

// requeuePage is how many letters one call examines at most.
const requeuePage = 1000

// requeueProgress is the reply to requeue_events.
type requeueProgress struct {
	first, last uint64 // offsets of the letters that remain to be examined
	requeued    int
	skipped     int // letters that were requeued before
	old         int // letters without details, skipped because the caller gave no id
}

func (p requeueProgress) dict() map[string]any {
	return map[string]any{"first": p.first, "last": p.last, "requeued": p.requeued, "skipped": p.skipped, "old": p.old}
}

// callRequeue gives a page of dead letters back to their subscription. The first call only returns
// the range of the present letters, so that a job which fails again meanwhile is not requeued twice.
func (cs *cursors) callRequeue(ctx context.Context, args []any) (any, error) {
	id, err := cs.idFor(ctx, args[0], args[1])
	if err != nil {
		return nil, err
	}
	if err := cs.auth.Check(ctx, publishAction, id.topic); err != nil {
		return nil, err
	}
	only, ok := args[2].(string)
	if !ok {
		return nil, python.TypeError.New("id: want a string")
	}
	var p requeueProgress
	if p.first, err = countOf("first", args[3]); err != nil {
		return nil, err
	}
	if p.last, err = countOf("last", args[4]); err != nil {
		return nil, err
	}
	view, err := cs.currentView(ctx)
	if err != nil {
		return nil, err
	}
	_, x, err := subscriptionIn(view, id)
	if err != nil {
		return nil, err
	}
	name, _ := view.DeadLetters(&x)
	dead, exists := view.Topic(name)
	switch {
	case !exists:
		p = requeueProgress{first: 1, last: 0}
	case p.first == 0:
		p = requeueProgress{first: dead.First, last: dead.Last}
	default:
		err = cs.requeueNextPage(ctx, id, &x, &dead, only, &p)
	}
	return p.dict(), err
}

// requeueNextPage requeues letters from p.first on, and advances p.
func (cs *cursors) requeueNextPage(ctx context.Context, id cursorID, x *fsm.Cursor, dead *fsm.Topic, only string, p *requeueProgress) error {
	letters, err := cs.cluster.ReadEvents(ctx, dead.Name, p.first, protocol.MaxReplyBytes)
	if err != nil {
		return unavailable(err)
	}
	if len(letters) == 0 { // the rest was purged
		p.first = p.last + 1
	}
	var chosen []fsm.Requeue
	for _, e := range letters[:min(len(letters), requeuePage)] {
		p.first = e.Number + 1
		r, isOwn := requeueOf(x, &e)
		switch {
		case e.Number > p.last || !isOwn || (only != "" && !hasID(&e, only)):
		case !x.CanRequeue(dead, r):
			p.skipped++
		case r.Plain && only == "":
			p.old++
		default:
			chosen = append(chosen, r)
		}
	}
	if len(chosen) == 0 {
		return nil
	}
	result, err := cs.run(ctx, fsm.Command{
		Kind: fsm.KindRequeue, Actor: cs.auth.Who(ctx), Name: id.topic,
		Cursor: withDeadTopic(x, dead.Name), Number: dead.Created, Requeues: chosen,
	})
	if err != nil {
		return err
	}
	cs.refresh(id)
	p.requeued = result.Count
	p.skipped += len(chosen) - result.Count
	return nil
}

// requeueOf reports whether an event is a dead letter of a subscription. In all releases the id of a letter
// begins with [fsm.Cursor].Created and the offset of its event.
func requeueOf(x *fsm.Cursor, e *fsm.Event) (r fsm.Requeue, isOwn bool) {
	rest, isOwn := strings.CutPrefix(e.ID, strconv.FormatUint(x.Created, 10)+"/")
	if e.Letter != nil {
		return fsm.Requeue{Letter: e.Number, Number: e.Letter.Number}, isOwn
	}
	number, err := strconv.ParseUint(rest, 10, 64)
	return fsm.Requeue{Letter: e.Number, Number: number, Plain: true}, isOwn && err == nil && number > 0
}

// hasID reports whether a letter, or the event that it is a copy of, has an id.
func hasID(letter *fsm.Event, id string) bool {
	return letter.ID == id || (letter.Letter != nil && letter.Letter.ID == id)
}

// readJob returns one event of a topic. If the topic has dropped the event, readJob rebuilds it from
// its dead letter, unless letter is nil or was dropped too.
func (d *durable) readJob(ctx context.Context, topic string, number uint64, letter *fsm.LetterPlace) (e fsm.Event, found bool, err error) {
	e, found, err = d.readOne(ctx, topic, number)
	if found || letter == nil {
		return e, found, err
	}
	if dead, _ := d.cluster.LocalView().Topic(letter.Topic); dead.Created != letter.Created {
		return e, false, err
	}
	stored, found, letterErr := d.readOne(ctx, letter.Topic, letter.Number)
	if !found {
		return e, false, cmp.Or(err, letterErr)
	}
	e = fsm.Event{Number: number, Time: stored.Time, Key: stored.Key, Data: stored.Data}
	if stored.Letter != nil {
		e.ID, e.Time = stored.Letter.ID, stored.Letter.Time
	}
	return e, true, nil
}

func (d *durable) readOne(ctx context.Context, topic string, number uint64) (e fsm.Event, found bool, err error) {
	if t, _ := d.cluster.LocalView().Topic(topic); number < t.First {
		return e, false, nil
	}
	events, err := d.cluster.ReadEvents(ctx, topic, number, 1)
	if len(events) == 0 || events[0].Number != number {
		return e, false, err
	}
	return events[0], true, nil
}

// readRequeued returns a requeued event that its topic has dropped. If its letter is gone too, it returns
// none, and ends the event as lost.
func (c *cursor) readRequeued(ctx context.Context, created, number uint64, letter *fsm.LetterPlace) ([]fsm.Event, error) {
	e, found, err := c.readJob(ctx, c.id.topic, number, letter)
	c.recordRead(ctx, err)
	if err != nil {
		return nil, err
	}
	if found {
		return []fsm.Event{e}, nil
	}
	// The lock spans the check and the acknowledgement. Otherwise several subscribers could count the
	// same loss.
	c.losing.Lock()
	defer c.losing.Unlock()
	if _, x, err := subscriptionIn(c.cluster.LocalView(), c.id); err != nil || x.IsAcked(number) {
		return nil, nil
	}
	if err := c.acknowledge(ctx, c.id, created, []fsm.Range{{First: number, Last: number}}); err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending.recordLoss(1)
	c.countLossLocked(1)
	return nil, nil
}

// checkRequeued refuses to drop the dead letters before an offset while a requeued job may still
// have to be read from one of them.
func (d *durable) checkRequeued(ctx context.Context, dead string, before uint64) error {
	if !d.isRunning() {
		return errNotRunning()
	}
	view, err := d.cluster.View(ctx)
	if err != nil {
		return unavailable(err)
	}
	for t := range view.Topics("") {
		for x := range t.Cursors() {
			if name, _ := view.DeadLetters(&x); name != dead || t.Name == dead {
				continue
			}
			if needsLetter(view, &x, dead, before) {
				return python.ValueError.New("topic %s: requeued jobs still need its dead letters: wait until the subscription %s of topic %s has finished them, or remove it",
					quoted(dead), quoted(x.Name), quoted(t.Name))
			}
		}
	}
	return nil
}

func needsLetter(view *fsm.View, x *fsm.Cursor, deadName string, before uint64) bool {
	dead, _ := view.Topic(deadName)
	for _, s := range x.Schedule.From(0) {
		l := s.Letter
		if l != nil && l.Created == dead.Created && dead.First <= l.Number && l.Number < before {
			return true
		}
	}
	return false
}

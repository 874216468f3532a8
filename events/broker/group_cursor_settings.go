package broker

import (
	"cmp"
	"context"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// deliverySettings are the settings that a subscriber requests for a durable subscription.
type deliverySettings struct {
	from  uint64 // start offset of a new subscription; 0 means the next event
	again bool   // the subscriber is reconnecting: do not recreate a removed subscription
	fsm.Delivery
}

// ensure creates or updates a durable subscription. Zero values keep its current settings.
func (cs *cursors) ensure(ctx context.Context, id cursorID, want deliverySettings) error {
	view, err := cs.cluster.View(ctx)
	if err != nil {
		return unavailable(err)
	}
	t, ok := view.Topic(id.topic)
	if !ok {
		return protocol.Refusal(id.topic, fsm.Result{Code: fsm.UnknownTopic})
	}
	old, known := t.Cursor(id.name)
	if !known && want.again {
		return protocol.Refusal(id.topic, fsm.Result{Code: fsm.UnknownCursor})
	}
	if known && (old.Callback == "") != (want.Callback == "") {
		return python.ValueError.New("subscription %s of topic %s: it has a callback, or its subscribers ask for events, and cannot have both", quoted(id.name), quoted(id.topic))
	}
	if !known {
		if err := protocol.CheckOffset(id.topic, want.from, t.Last); err != nil {
			return err
		}
		if want.from > 0 {
			want.from = max(want.from, t.First) // events dropped earlier do not count as lost for this subscription
		}
	}
	d := want.Delivery
	if want.again { // a subscriber that only reconnects must not undo the settings of a newer one
		d.Tries, d.Dead = cmp.Or(old.Tries, d.Tries), cmp.Or(old.Dead, d.Dead)
	}
	d.Tries, d.Dead = cmp.Or(d.Tries, old.Tries), cmp.Or(d.Dead, old.Dead)
	if d.Tries > 0 {
		if d.Dead, err = cs.prepareDead(ctx, view, id, d.Dead, old.Dead); err != nil {
			return err
		}
	}
	by := "" // polling subscribers are authorized on each call instead
	if d.Callback != "" {
		by = cs.auth.Who(ctx)
	}
	if known && d == old.Delivery && by == old.By {
		return nil
	}
	if old.Callback != d.Callback {
		if err := cs.preserveConsumer(ctx, view, &old); err != nil {
			return err
		}
	}
	_, err = cs.run(ctx, fsm.Command{Kind: fsm.KindPutCursor, Actor: by, Name: id.topic, Cursor: &fsm.Cursor{Name: id.name, Next: want.from, Delivery: d}})
	return err
}

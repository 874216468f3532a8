package broker

import (
	"cmp"
	"context"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// checkBounds refuses an offset beyond the last event of a topic. If orNext is set, it allows the
// offset of the next event. It refuses only after a linearizable read, since this node may lag.
func (d *durable) checkBounds(ctx context.Context, topic string, offset uint64, orNext bool) error {
	if !d.isRunning() {
		return errNotRunning()
	}
	check := func(v *fsm.View) error {
		t, ok := v.Topic(topic)
		switch {
		case !ok:
			return protocol.Refusal(topic, fsm.Result{Code: fsm.UnknownTopic})
		case offset <= t.Last || (orNext && offset == t.Last+1):
			return nil
		}
		return protocol.BeyondEnd(topic, offset, t.Last)
	}
	if check(d.cluster.LocalView()) == nil {
		return nil
	}
	view, err := d.cluster.View(ctx)
	if err != nil {
		return unavailable(err)
	}
	return check(view)
}

// numberAt returns the offset of the first event at or after a time. It scans only the segment that
// has it.
func (d *durable) numberAt(ctx context.Context, topic string, at int64) (uint64, error) {
	view, err := d.cluster.View(ctx)
	if err != nil {
		return 0, unavailable(err)
	}
	t, ok := view.Topic(topic)
	if !ok {
		return 0, protocol.Refusal(topic, fsm.Result{Code: fsm.UnknownTopic})
	}
	for s := range t.Segments(t.First) {
		if s.Ended < at {
			continue
		}
		for n := max(s.First, t.First); n <= s.Last; {
			events, err := d.cluster.ReadEvents(ctx, topic, n, protocol.MaxReplyBytes)
			if err != nil || len(events) == 0 {
				return 0, unavailable(cmp.Or(err, errPurged))
			}
			for _, e := range events {
				if e.Time >= at {
					return e.Number, nil
				}
			}
			n = events[len(events)-1].Number + 1
		}
	}
	return t.Last + 1, nil
}

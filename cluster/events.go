package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/segments"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// ReadEvents returns events of a durable topic in order, from the offset from on: at least one if
// there is one, and about maxBytes.  Without any it returns none, and no error.  If retention has
// removed that event, it begins with the oldest.  The events belong to the caller.
//
// The topic is as this node has applied it, like [Node.LocalView].  [Node.Next] waits for more.
//
// Events that this node lacks are first fetched from another one.  The error is [ErrEventsLost] if
// no node has them, or [ErrStopped], or says why the fetch failed until ctx ended.
func (n *Node) ReadEvents(ctx context.Context, topic string, from uint64, maxBytes int) ([]fsm.Event, error) {
	read := func() ([]fsm.Event, *segments.Damage) {
		t, ok := n.LocalView().Topic(topic)
		if !ok {
			return nil, nil
		}
		return n.disk.Events.Read(&t, from, maxBytes)
	}
	events, damage := read()
	if damage == nil {
		return events, nil
	}
	ctx, cancel := n.forward.bounded(ctx)
	defer cancel()
	for {
		borrowed, err := n.repairer.Borrow(ctx, topic, damage.ID, func(node string) (err error) {
			events, err = n.borrowEvents(ctx, node, topic, from, maxBytes)
			return err
		})
		if borrowed {
			return events, nil
		}
		events, damage = read()
		if damage == nil { // other events of the segment may be lost
			return events, nil
		}
		if n.ctx.Err() != nil { // The node may stop because it could not write these events.  Its log has them.
			return nil, fmt.Errorf("cluster: read topic %q: %w", topic, ErrStopped)
		}
		if errors.Is(err, ErrEventsLost) {
			return nil, err
		}
		if !sleepJittered(ctx, 50*time.Millisecond, nil) {
			return nil, fmt.Errorf("cluster: read topic %q: %w: %w", topic, context.Cause(ctx), cmp.Or(err, error(damage)))
		}
	}
}

// Held is the state of the cluster at one moment, with the events that its topics had then.  The
// events are pinned on this node's disk until they are written or released, or for some minutes at
// most.
type Held struct {
	View *fsm.View
	held *segments.Held
	node *Node
}

// LostEvents are events that no node has any more.
type LostEvents = segments.Lost

// LostEvents returns the events that this node lacks and no other node has, as far as reads and the
// background scrub have found them.  Events leave the list when they are purged.  It contacts no
// other node.
func (n *Node) LostEvents() []LostEvents { return n.repairer.Lost() }

// Hold does a linearizable read like [Node.View], and pins the events of that state on this node's
// disk for a backup.  The caller calls [Held.WriteEvents] or [Held.Release].
func (n *Node) Hold(ctx context.Context) (*Held, error) {
	held := n.repairer.Hold()
	v, err := n.View(ctx)
	if err != nil {
		held.Release()
		return nil, err
	}
	return &Held{v, held, n}, nil
}

// Hold is [Node.Hold].
func Hold(ctx context.Context, n *Node) (*Held, error) { return n.Hold(ctx) }

// Release unpins the events.
func (h *Held) Release() { h.held.Release() }

// WriteEvents writes all events as [Restore] reads them, and releases them.  Missing events are
// fetched from other nodes.
func (h *Held) WriteEvents(w io.Writer) (lost []LostEvents, err error) {
	return h.held.Write(h.node.ctx, w, h.View)
}

package broker

import (
	"context"
	"errors"
	"iter"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topicrules"
)

// The checks in this file keep clients from dropping what a replicated Go object needs to start. The
// topics of replicated Python objects need none: they are the cluster's own, and no client can name
// them.

// objectTopics are the topics of a replicated Go object.
type objectTopics struct {
	view           *fsm.View
	object         string
	log, snapshots fsm.Topic // snapshots is zero if it was removed
}

// objectOf returns the object that a topic belongs to, or nil. Snapshots whose log was removed belong
// to none.
func (d *durable) objectOf(ctx context.Context, topic string) (*objectTopics, error) {
	if !strings.HasPrefix(topic, topicrules.ObjectPrefix) {
		return nil, nil
	}
	if !d.isRunning() {
		return nil, errNotRunning()
	}
	view, err := d.cluster.View(ctx)
	if err != nil {
		return nil, unavailable(err)
	}
	if t, _ := view.Topic(topic); t.Settings != protocol.ObjectLog {
		return nil, nil
	}
	// The name of an object may itself end with the suffix. Its log then has snapshots of its own.
	logName := topic
	if _, hasSnapshots := view.Topic(topic + topicrules.SnapshotsSuffix); !hasSnapshots {
		logName = strings.TrimSuffix(topic, topicrules.SnapshotsSuffix)
	}
	log, ok := view.Topic(logName)
	if !ok {
		return nil, nil
	}
	snapshots, _ := view.Topic(logName + topicrules.SnapshotsSuffix)
	return &objectTopics{view, topicrules.ObjectOfTopic(logName), log, snapshots}, nil
}

// refusal returns the exception that says why a topic of the object stays as it is.
func (o *objectTopics) refusal(topic, reason string) error {
	return python.ValueError.New("topic %s stores the replicated object %s: %s. To delete the object, stop its replicas, and remove the topics %s and %s in this order",
		quoted(topic), quoted(o.object), reason, o.log.Name, o.log.Name+topicrules.SnapshotsSuffix)
}

// checkRetention refuses retention limits for the topics of an object. It also refuses a change of
// their settings, which would disable these checks.
func (d *durable) checkRetention(ctx context.Context, topic string, limits fsm.Limits, settings string) error {
	if limits == (fsm.Limits{}) && settings == protocol.ObjectLog {
		return nil // each replica asks for this at its start
	}
	o, err := d.objectOf(ctx, topic)
	if o == nil {
		return err
	}
	return o.refusal(topic, "its retention cannot be changed, since only the replicas know what they no longer need")
}

// checkPurge refuses to drop events without which an object could not start.
//
// Other requests may run between the check and the purge. That is safe, because a snapshot or a state
// that has allowed this purge is itself dropped only in favor of a later one.
func (d *durable) checkPurge(ctx context.Context, topic string, before uint64) error {
	o, err := d.objectOf(ctx, topic)
	if o == nil {
		return err
	}
	isSafe, err := d.isDispensable(ctx, o, topic, before)
	if isSafe || err != nil {
		return err
	}
	if t, _ := d.cluster.LocalView().Topic(topic); before <= t.First {
		return nil // the events are gone already
	}
	return o.refusal(topic, "it could not start without these events, and its replicas drop older ones themselves")
}

// checkRemoval refuses to remove a topic under a running object, and the snapshots of an object that
// needs them. To remove the log of a stopped object is the way to delete it.
func (d *durable) checkRemoval(ctx context.Context, topic string) error {
	o, err := d.objectOf(ctx, topic)
	if o == nil {
		return err
	}
	group, _ := o.view.Group(o.object)
	if slices.ContainsFunc(group.Members, func(m fsm.Member) bool { return !m.IsDead() }) {
		return o.refusal(topic, "its replicas are running")
	}
	if topic == o.log.Name {
		return nil
	}
	// Even a complete log does not replace the snapshots: another version may not replay its calls as they ran.
	isSafe, err := d.isDispensable(ctx, o, topic, o.snapshots.Last+1)
	if isSafe || err != nil {
		return err
	}
	return o.refusal(topic, "without its snapshots it could not start, or might start with another state")
}

// isDispensable reports whether an object can start without the events of a topic before an offset.
func (d *durable) isDispensable(ctx context.Context, o *objectTopics, topic string, before uint64) (isSafe bool, err error) {
	r := recordReader{cluster: d.cluster}
	snapshots := r.records(ctx, o.snapshots.Name)
	if topic == o.log.Name {
		isSafe = topicrules.MayPurgeLog(r.records(ctx, topic), snapshots, before)
	} else {
		isSafe = topicrules.MayPurgeSnapshots(snapshots, before)
	}
	if r.err != nil {
		return false, unavailable(r.err)
	}
	return isSafe, nil
}

// recordReader reads what replicas have written.
type recordReader struct {
	cluster Cluster
	err     error // why a sequence has ended early
}

func (r *recordReader) records(ctx context.Context, topic string) topicrules.Records {
	return func(from uint64) iter.Seq2[uint64, []byte] {
		return func(yield func(uint64, []byte) bool) {
			for next := from; ; {
				events, err := r.cluster.ReadEvents(ctx, topic, next, protocol.MaxReplyBytes)
				if errors.Is(err, fsm.ErrEventsLost) {
					// A damaged snapshot must not keep the replicas from trimming for ever.
					t, _ := r.cluster.LocalView().Topic(topic)
					next = max(next, t.First) + 1
					continue
				}
				if err != nil {
					r.err = err
				}
				if len(events) == 0 {
					return
				}
				for i := range events {
					next = events[i].Number + 1
					if record, ok := topicrules.RecordOf(events[i].Key, events[i].Data); ok && !yield(events[i].Number, record) {
						return
					}
				}
			}
		}
	}
}

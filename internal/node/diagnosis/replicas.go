package diagnosis

import (
	"iter"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topicrules"
)

// ReplicaTopics are the topics that store a replicated Go object.
type ReplicaTopics struct{ Log, Snapshots string }

// HaveLostState reports whether the topics were emptied, as by a restore from a backup without states.
func (r ReplicaTopics) HaveLostState(v *fsm.View) bool {
	log, _ := v.Topic(r.Log)
	snapshots, _ := v.Topic(r.Snapshots)
	return log.Last > 0 && log.First > log.Last && snapshots.First > snapshots.Last
}

func topicsOf(object string) ReplicaTopics {
	log := topic.Fold(topicrules.ObjectTopic(object))
	return ReplicaTopics{log, log + topicrules.SnapshotsSuffix}
}

// exist reports whether replicas have created both topics.
func (r ReplicaTopics) exist(v *fsm.View) bool {
	log, _ := v.Topic(r.Log)
	_, hasSnapshots := v.Topic(r.Snapshots)
	return hasSnapshots && log.Settings == events.ObjectLog
}

// IsGoObject reports whether a name is that of a replicated Go object.
func IsGoObject(v *fsm.View, name string) bool { return topicsOf(name).exist(v) }

// ReplicatedGoObjects yields the names of the replicated Go objects.  It finds them by their
// topics, because their group is deleted with its last member.
func ReplicatedGoObjects(v *fsm.View) iter.Seq2[string, ReplicaTopics] {
	return func(yield func(string, ReplicaTopics) bool) {
		for t := range v.Topics(topicrules.ObjectPrefix) {
			topics := ReplicaTopics{t.Name, t.Name + topicrules.SnapshotsSuffix}
			if topics.exist(v) && !yield(topicrules.ObjectOfTopic(t.Name), topics) {
				return
			}
		}
	}
}

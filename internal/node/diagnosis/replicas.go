package diagnosis

import (
	"iter"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/fsm"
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

// ReplicatedGoObjects yields the names of the replicated Go objects.  It finds them by their
// topics, because their group is deleted with its last member.
func ReplicatedGoObjects(v *fsm.View) iter.Seq2[string, ReplicaTopics] {
	const snapshots = topicrules.SnapshotsSuffix
	return func(yield func(string, ReplicaTopics) bool) {
		for t := range v.Topics(topicrules.ObjectPrefix) {
			if _, isLog := v.Topic(t.Name + snapshots); !isLog || t.Settings != events.ObjectLog {
				continue
			}
			if !yield(topicrules.ObjectOfTopic(t.Name), ReplicaTopics{t.Name, t.Name + snapshots}) {
				return
			}
		}
	}
}

package diagnosis

import (
	"iter"
	"strings"
	"unicode"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// ReplicaTopics are the topics that store a replicated Go object.
type ReplicaTopics struct{ Log, Snapshots string }

// ReplicatedGoObjects yields the names of the replicated Go objects.  It finds them by their
// topics, because their group is deleted with its last member.
func ReplicatedGoObjects(v *fsm.View) iter.Seq2[string, ReplicaTopics] {
	const prefix, snapshots = "replica.", ".snapshots" // as in package replica
	return func(yield func(string, ReplicaTopics) bool) {
		for t := range v.Topics(prefix) {
			if _, isLog := v.Topic(t.Name + snapshots); !isLog || t.Settings != events.ObjectLog {
				continue
			}
			if !yield(unescapeCase(strings.TrimPrefix(t.Name, prefix)), ReplicaTopics{t.Name, t.Name + snapshots}) {
				return
			}
		}
	}
}

// unescapeCase undoes how package replica spells a name in a topic, which has no upper case: "^b"
// is "B", and "^^" is "^".
func unescapeCase(topic string) string {
	var name strings.Builder
	escaped := false
	for _, r := range topic {
		switch {
		case escaped:
			name.WriteRune(unicode.ToUpper(r))
			escaped = false
		case r == '^':
			escaped = true
		default:
			name.WriteRune(r)
		}
	}
	return name.String()
}

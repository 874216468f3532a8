package topicrules

import (
	"context"
	"strings"
	"unicode"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
)

const (
	// ObjectPrefix begins the names of both topics.  SnapshotsSuffix ends the name of the snapshot topic.
	ObjectPrefix    = "replica."
	SnapshotsSuffix = ".snapshots"

	// ReplicaEventKey is the key of the events that replicas write.  They ignore all others.
	ReplicaEventKey = "replica"
	// KindState is the first byte of a log record that holds a part of a primary's state.
	KindState = 7
	// DeltaFormat is the first byte of a state that is a delta against the previous state.
	DeltaFormat = 2
)

// ObjectTopic returns the topic of an object's log.  It escapes upper case, since names are case-sensitive
// and topics are not.
func ObjectTopic(object string) string {
	var name strings.Builder
	name.WriteString(ObjectPrefix)
	for _, r := range object {
		if topic.IsUpper(r) || r == '^' {
			name.WriteByte('^')
		}
		name.WriteRune(r)
	}
	return name.String()
}

// Owner returns the object whose log or snapshots a topic would hold.  It reports false for other
// topics, and for patterns.  The log of "bank.snapshots" has the same name as the snapshots of "bank",
// and belongs to the latter.
func Owner(name string) (object string, ok bool) {
	escaped, ok := strings.CutPrefix(topic.Fold(name), ObjectPrefix)
	if !ok || strings.Contains(escaped, "*") {
		return "", false
	}
	log := ObjectPrefix + strings.TrimSuffix(escaped, SnapshotsSuffix)
	object = ObjectOfTopic(log)
	return object, object != "" && topic.Fold(ObjectTopic(object)) == log
}

type upkeepKey struct{}

// WithUpkeep marks a request that replicas make to keep their topics: a creation without limits, or a purge.
// The ACL allows these to replicas, without the other uses of the same actions.
func WithUpkeep(ctx context.Context) context.Context {
	return context.WithValue(ctx, upkeepKey{}, true)
}

// IsUpkeep reports whether ctx comes from [WithUpkeep].
func IsUpkeep(ctx context.Context) bool { return ctx.Value(upkeepKey{}) != nil }

// ObjectOfTopic undoes [ObjectTopic] for a topic in lower case: "^b" is "B", and "^^" is "^".
func ObjectOfTopic(folded string) string {
	var name strings.Builder
	escaped := false
	for _, r := range strings.TrimPrefix(folded, ObjectPrefix) {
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

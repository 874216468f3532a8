package topicrules

import (
	"strings"
	"unicode"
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
	var topic strings.Builder
	topic.WriteString(ObjectPrefix)
	for _, r := range object {
		if unicode.IsUpper(r) || r == '^' {
			topic.WriteByte('^')
		}
		topic.WriteRune(r)
	}
	return topic.String()
}

// ObjectOfTopic undoes [ObjectTopic] for a topic in lower case: "^b" is "B", and "^^" is "^".
func ObjectOfTopic(topic string) string {
	var name strings.Builder
	escaped := false
	for _, r := range strings.TrimPrefix(topic, ObjectPrefix) {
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

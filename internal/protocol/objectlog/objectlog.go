// Package objectlog describes how a replicated Go object is stored in two durable topics, as far as
// the nodes must know it.  Replicas trim these topics with the same request as an operator, so a node
// can only tell by the content whether a purge is safe.
//
// Package replica writes the records.  The fields that this package reads have not changed since
// release 0.2.
package objectlog

import (
	"strings"
	"unicode"
)

const (
	// Prefix begins the names of both topics.  SnapshotsSuffix ends the name of the snapshot topic.
	Prefix          = "replica."
	SnapshotsSuffix = ".snapshots"

	// EventKey is the key of the events that replicas write.  They ignore all others.
	EventKey = "replica"
	// KindState is the first byte of a log record that holds a part of a primary's state.
	KindState = 7
	// DeltaFormat is the first byte of a state that is a delta against the previous state.
	DeltaFormat = 2
)

// Topic returns the topic of an object's log.  It escapes upper case, since names are case-sensitive
// and topics are not.
func Topic(object string) string {
	var topic strings.Builder
	topic.WriteString(Prefix)
	for _, r := range object {
		if unicode.IsUpper(r) || r == '^' {
			topic.WriteByte('^')
		}
		topic.WriteRune(r)
	}
	return topic.String()
}

// Object undoes [Topic] for a topic in lower case: "^b" is "B", and "^^" is "^".
func Object(topic string) string {
	var name strings.Builder
	escaped := false
	for _, r := range strings.TrimPrefix(topic, Prefix) {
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

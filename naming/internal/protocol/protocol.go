package protocol

import (
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// The ids of the objects that every node serves.
const (
	ObjectID = "Pyro.NameServer"
	AdminID  = "Pyro.Cluster"
	EventsID = "Pyro.EventService"
	BusID    = "Pyro.MessageBus"
)

// MaxCommandBytes bounds the size of one command.  It is well below the store's limit, because a
// refusal by the store looks like an unavailable node, and the client would retry at the others.
const MaxCommandBytes = 256 << 10

// EntrySize estimates the bytes that a registration takes in the log.
func EntrySize(name, uri string, tags []string) int {
	n := len(name) + 4 + len(uri)
	for _, tag := range tags {
		n += len(tag) + 4
	}
	return n
}

// StylePrimary is the argument style of join that makes a group active/standby.
const StylePrimary = "primary"

// ReasonAnnotation carries the reason for a write, as UTF-8 text.  The history records it.
const ReasonAnnotation = "PCRS"

// UnreadyAnnotation carries, as UTF-8 text, why the member that a call of join adds is not ready.  It
// is no parameter, because nodes of 0.10 would refuse that.
const UnreadyAnnotation = "PCUR"

// ListAnnotation asks members and members_after for a delta.  It carries the token of the list that the
// client has, and is empty if it has none.
const ListAnnotation = "PCML"

// WithRevision is the value of lookup's parameter return_metadata that also asks for the revision.
// A stock name server treats it as True.
const WithRevision = "revision"

// The kinds of a transaction's conditions: on the revision of a name, and on the fencing token of a
// lock.
const (
	ConditionName = "name"
	ConditionLock = "lock"
)

// ReplicatedPrefix begins the name of a replicated object's durable topic.
const ReplicatedPrefix = "$replicated."

// ReplicatedTag marks a replicated object in a list of names.
const ReplicatedTag = "pyro-cluster:replicated"

// The datagram by which Pyro's clients find a name server, and the limit of the reply.
const (
	BroadcastRequest  = "GET_NSURI"
	MaxBroadcastReply = 100 // Pyro's clients read at most this many bytes
)

// Bounds of the TTL of a lease.
const (
	MinTTL = time.Second
	MaxTTL = 30 * 24 * time.Hour
)

// Location returns the address in a URI in a canonical form, for use as a key.
func Location(uri python.URI) string {
	if uri.Socket != "" {
		return "./u:" + uri.Socket
	}
	return net.JoinHostPort(strings.ToLower(uri.Host), strconv.Itoa(uri.Port))
}

// Texts returns s as a list argument.  A nil slice becomes an empty list, because some methods
// refuse None.
func Texts(s []string) []any {
	list := make([]any, len(s))
	for i := range s {
		list[i] = s[i]
	}
	return list
}

// WatchWait is how long a long poll waits for a change.
const WatchWait = 2 * time.Second

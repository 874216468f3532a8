package protocol

import (
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// ObjectID is the id and the name of the name server, AdminID the id of the object that tells about
// the cluster's nodes, EventsID and BusID the ids and the names of the event server and the message
// bus that each node has.
const (
	ObjectID = "Pyro.NameServer"
	AdminID  = "Pyro.Cluster"
	EventsID = "Pyro.EventService"
	BusID    = "Pyro.MessageBus"
)

// MaxCommandBytes bounds what one change brings into the log, well below the bound of the store: a
// change that no store takes would look like a node that cannot answer, and its caller would try
// the others.
const MaxCommandBytes = 256 << 10

func EntrySize(name, uri string, tags []string) int {
	n := len(name) + 4 + len(uri)
	for _, tag := range tags {
		n += len(tag) + 4
	}
	return n
}

const StylePrimary = "primary"

// ReasonAnnotation has the reason for a change, as UTF-8 text.  The history keeps it.
const ReasonAnnotation = "PCRS"

// WithRevision is the value of lookup's parameter return_metadata that asks for the revision,
// too.  To a stock name server it is as good as True.
const WithRevision = "revision"

// The kinds of conditions: on the revision of a name or group, and on the fence of a lock.
const (
	ConditionName = "name"
	ConditionLock = "lock"
)

// ReplicatedPrefix begins the name of the durable topic of a replicated object.  The rest is the
// object's name.  A lookup of that name leads to a node, which takes the calls, also when a member
// has registered itself under the name.
const ReplicatedPrefix = "$replicated."

// ReplicatedTag marks a replicated Python object in a list of names, unless a server has registered
// itself under the object's name.
const ReplicatedTag = "pyro-cluster:replicated"

const (
	BroadcastRequest  = "GET_NSURI"
	MaxBroadcastReply = 100 // what Pyro's clients read
)

// Bounds of the TTL of a lease.
const (
	MinTTL = time.Second
	MaxTTL = 30 * 24 * time.Hour
)

// Location is where a URI points to, comparable.
func Location(uri python.URI) string {
	if uri.Socket != "" {
		return "./u:" + uri.Socket
	}
	return net.JoinHostPort(strings.ToLower(uri.Host), strconv.Itoa(uri.Port))
}

// Texts makes sure of a list: None would not do everywhere.
func Texts(s []string) []any {
	list := make([]any, len(s))
	for i := range s {
		list[i] = s[i]
	}
	return list
}

// WatchWait is how long a node waits for a change before it answers that there is none.
const WatchWait = 2 * time.Second

package naming

import "github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"

// The types in this file appear in the API of package nameserver too, which cannot import this
// package.  go doc does not show the fields behind an alias, so the comments list them.

// The ids of the objects that every node serves.  All but AdminID are also names that can be looked
// up.
const (
	ObjectID = protocol.ObjectID // "Pyro.NameServer", the name server
	AdminID  = protocol.AdminID  // "Pyro.Cluster", which administers the cluster
	EventsID = protocol.EventsID // "Pyro.EventService", the event broker
	BusID    = protocol.BusID    // "Pyro.MessageBus", the message bus
)

// ReplicatedPrefix, "$replicated.", followed by the name of a replicated object is the name of that
// object's durable topic.  A lookup of the object returns a node, which forwards the calls, even if
// a replica has registered itself under the name.
const ReplicatedPrefix = protocol.ReplicatedPrefix

// ReplicatedTag, "pyro-cluster:replicated", marks a replicated Python object in a list of names,
// unless a server has registered itself under the object's name.
const ReplicatedTag = protocol.ReplicatedTag

// Entry is a registered name:
//
//	struct {
//		Name     string
//		URI      python.URI // a group yields the URI of one live member
//		Tags     []string   // Pyro's metadata, sorted
//		Revision uint64     // revision of the last change; Lookup sets it, lists do not
//	}
//
// Pass the revision to [Transaction.If] for a compare-and-set.
type Entry = protocol.Entry

// Query selects names.  The zero value selects all.  At most one field may be set, as in Pyro:
//
//	struct {
//		Prefix string
//		Regex  string   // anchored at the start only, like Python's re.match
//		All    []string // the name has all of these tags
//		Any    []string // the name has at least one of these tags
//	}
type Query = protocol.Query

// Registry resolves and lists names.  [Client] implements it, and [nameserver.Server.Groups] returns
// one for use inside a node:
//
//	interface {
//		failover.Follower
//		List(ctx context.Context, q Query) (iter.Seq2[string, Entry], error)
//	}
type Registry = protocol.Registry

// NodeInfo describes a node of the cluster:
//
//	struct {
//		ID          string
//		Name        string // chosen by the operator; may be empty
//		PyroAddress string
//		RaftAddress string
//		HTTPAddress string
//		Role        string // "leader", "voter" or "nonvoter"
//		Version     string
//	}
type NodeInfo = protocol.NodeInfo

// RoleLeader, "leader", is the [NodeInfo].Role of the leader.
const RoleLeader = protocol.RoleLeader

// NodeHealth is the result of one node's health check of another node, or of itself:
//
//	struct {
//		NodeInfo
//		Alive    bool   // the node answered
//		Ready    bool   // the result of the node's /readyz
//		Reason   string // why it is not alive, or not ready
//		Leader   string // id of the node that it considers the leader; empty if none
//		Applied  uint64 // index of the last log entry that it has applied
//		LogStore string // "boltdb" or "wal"; empty if the node does not report it
//	}
type NodeHealth = protocol.NodeHealth

// ClientInfo describes a client that is connected to a node:
//
//	struct {
//		Name        string // from its handshake or certificate; may be empty
//		Host        string // set if Name is empty, except on a Unix socket
//		Connections int
//		Calls       uint64 // calls since the client last had no connection
//	}
//
// Its String method returns the name, or else the host.
type ClientInfo = protocol.ClientInfo

// Condition is a fault, detected by a node, that blocks calls, events or the saving of state:
//
//	struct {
//		Kind string // label "condition" of the metric pyro_problems
//		Node string // id of the node that detected it
//
//		Object, Topic, Subscription string // what is blocked; all empty if that is the node
//
//		Warning bool   // nothing is blocked yet, so the status stays healthy
//		More    int    // how many conditions of this kind it summarizes, or 0
//		What    string // the fault, as a sentence without a full stop
//		Do      string // the remedy, likewise
//	}
//
// Its Redacted method returns it without names, for a caller from whom the ACL hides them.
type Condition = protocol.Condition

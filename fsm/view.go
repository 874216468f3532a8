package fsm

import (
	"iter"
	"strings"
)

// Node is a cluster node as clients and other nodes know it.
type Node struct {
	ID          string
	Name        string // unique name that the operator gave the node, or empty
	PyroAddress string // host:port, advertised
	RaftAddress string
	HTTPAddress string // may be empty
	Version     string // the program's version
	Removed     bool
}

// View is an immutable state.  The slices that its methods return are shared, and must not be
// modified.
type View struct {
	index     uint64
	revision  uint64
	clusterID string
	time      int64

	entries  tree[string, *Entry]
	groups   tree[string, *Group] // a name is never both an entry and a group
	nodes    tree[string, *Node]
	sessions sessions

	subscribers        tree[string, *Subscriber]
	subscribersVersion uint64

	incarnations tree[string, uint64] // the latest incarnation of each node that has reported one

	format  uint8
	leases  tree[string, *Lease]
	locks   tree[string, *Lock]
	history history

	topics   tree[string, *Topic]
	eventIDs eventIDs
	full     tree[string, struct{}] // ids of nodes whose disks are full

	documents tree[string, *Document]
}

// Index returns the index of the last applied log entry.  Revision returns the number of commands
// applied so far, not counting duplicates.  ClusterID returns the id that the first command set.
// Time returns the time of the latest command.
func (v *View) Index() uint64     { return v.index }
func (v *View) Revision() uint64  { return v.revision }
func (v *View) ClusterID() string { return v.clusterID }
func (v *View) Time() int64       { return v.time }

// Format returns the format of the state, see KindSetFormat.
func (v *View) Format() uint8 { return v.format }

// Entry returns what is registered under a name.  A group is no entry.
func (v *View) Entry(name string) (Entry, bool) { return value(v.entries.get(name)) }

// Group returns the object group of that name.
func (v *View) Group(name string) (Group, bool) { return value(v.groups.get(name)) }

// Entries and Groups yield those whose name begins with prefix, in bytewise order of their names.
func (v *View) Entries(prefix string) iter.Seq[Entry] { return withPrefix(v.entries, prefix) }
func (v *View) Groups(prefix string) iter.Seq[Group]  { return withPrefix(v.groups, prefix) }

// Count returns the number of names: entries plus groups.
func (v *View) Count() int { return v.entries.len() + v.groups.len() }

// Node returns the node with that id, also if it was removed.  Nodes returns the nodes that were
// not removed, in the order of their ids.
func (v *View) Node(id string) (Node, bool) { return value(v.nodes.get(id)) }
func (v *View) Nodes() []Node {
	var nodes []Node
	for _, n := range v.nodes.all() {
		if !n.Removed {
			nodes = append(nodes, *n)
		}
	}
	return nodes
}

// Incarnation returns the latest incarnation of a node (KindStartNode), or 0 if it has reported
// none.
func (v *View) Incarnation(node string) uint64 {
	i, _ := v.incarnations.get(node)
	return i
}

func value[T any](p *T, ok bool) (T, bool) {
	if !ok {
		var zero T
		return zero, false
	}
	return *p, true
}

func withPrefix[T any](t tree[string, *T], prefix string) iter.Seq[T] {
	return func(yield func(T) bool) {
		for name, p := range t.from(prefix) {
			if !strings.HasPrefix(name, prefix) || !yield(*p) {
				return
			}
		}
	}
}

// Lease returns the lease with that id.  Leases yields all of them, sorted by id.
func (v *View) Lease(id string) (Lease, bool) { return value(v.leases.get(id)) }
func (v *View) Leases() iter.Seq[Lease]       { return withPrefix(v.leases, "") }

// Lock returns the lock of that name.  Locks yields those whose name begins with prefix, sorted by
// name.
func (v *View) Lock(name string) (Lock, bool)      { return value(v.locks.get(name)) }
func (v *View) Locks(prefix string) iter.Seq[Lock] { return withPrefix(v.locks, prefix) }

// SameLeases reports whether no lease has changed between the earlier view and v.  It takes
// constant time, and may return false although the leases are equal.
func (v *View) SameLeases(earlier *View) bool { return v.leases.root == earlier.leases.root }

// Subscriber returns the subscriber with that URI.  Subscribers returns all of them, in the order
// of their URIs.
func (v *View) Subscriber(uri string) (Subscriber, bool) { return value(v.subscribers.get(uri)) }
func (v *View) Subscribers() iter.Seq[Subscriber]        { return withPrefix(v.subscribers, "") }

// SubscribersVersion returns the revision of the last command that changed a subscriber, or 0 if
// none did.
func (v *View) SubscribersVersion() uint64 { return v.subscribersVersion }

// Document returns the document of that name.  The pointer is the same until the document changes.
// Do not change what it points to.
func (v *View) Document(name string) (*Document, bool) { return v.documents.get(name) }

// Topic returns the durable topic of that name.  Topics yields those whose name begins with prefix,
// sorted by name.
func (v *View) Topic(name string) (Topic, bool)      { return value(v.topics.get(name)) }
func (v *View) Topics(prefix string) iter.Seq[Topic] { return withPrefix(v.topics, prefix) }

// HasTopics reports whether there is a durable topic.
func (v *View) HasTopics() bool { return v.topics.len() > 0 }

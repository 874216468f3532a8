package protocol

import (
	"context"
	"iter"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
)

// Entry is a name as clients see it.
type Entry struct {
	Name string
	URI  python.URI // of a group: one member that is alive
	Tags []string   // sorted
	// Revision is that of the last change, for [Transaction.If].  [Client.Lookup] tells it, lists
	// do not.
	Revision uint64
}

// Query selects names; the zero value selects all.  At most one field may be set, as in Pyro.
type Query struct {
	Prefix string
	Regex  string   // anchored at the start only, as Python's match
	All    []string // tags that all must be there
	Any    []string // tags of which one must be there
}

// CountFilters returns how many fields of q are set.
func CountFilters(q Query) int {
	n := 0
	for _, set := range []bool{q.Prefix != "", q.Regex != "", len(q.All) > 0, len(q.Any) > 0} {
		if set {
			n++
		}
	}
	return n
}

// Registry finds the servers of names, and lists the names.  A [Client] is one, and so is what
// [Server.Groups] returns.
type Registry interface {
	failover.Follower
	List(ctx context.Context, q Query) (iter.Seq2[string, Entry], error)
}

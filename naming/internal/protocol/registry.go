package protocol

import (
	"context"
	"iter"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
)

// Entry is a registered name.  It is documented as naming.Entry.
type Entry struct {
	Name string
	URI  python.URI // a group yields the URI of one live member
	Tags []string   // sorted
	// Revision is the revision of the last change.  Lookups set it, lists do not.
	Revision uint64
}

// Query selects names.  The zero value selects all.  At most one field may be set, as in Pyro.
type Query struct {
	Prefix string
	Regex  string   // anchored at the start only, as Python's match
	All    []string // the name has all of these tags
	Any    []string // the name has at least one of these tags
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

// Registry resolves and lists names.  It is documented as naming.Registry.
type Registry interface {
	failover.Follower
	List(ctx context.Context, q Query) (iter.Seq2[string, Entry], error)
}

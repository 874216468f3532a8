package rights

import (
	"github.com/pyro-cluster/pyro-cluster/internal/node/authz"
)

// Known tracks whether a node has the current ACL of its cluster.
//
// Deprecated: Package server runs a whole node, which enforces the ACL.
type Known = authz.Known

package rights

import (
	"github.com/pyro-cluster/pyro-cluster/internal/node/authz"
)

// Known tracks whether a node has the current ACL of its cluster.
//
// Deprecated: Package server runs a whole node, which enforces the ACL.
type Known = authz.Known

// Long is the help as it was in release 0.9.
//
// Deprecated: The command has a newer text, which is not exported.
const Long = `acl says who may do what: look up, register and remove names, call methods, publish, subscribe, hold locks, administer the cluster.

The rules are kept by the cluster and hold on all nodes.  Without any, everybody may do everything, but only programs on a node's own machine may
administer the cluster.  docs/rights.md has examples.`

package gateway

import (
	"context"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/internal/node/authz"
)

// Authorize applies the ACL of a cluster to the callers of a node's gateway.
//
// Deprecated: Package server runs a whole node, which enforces the ACL.
func Authorize(guard *acl.Guard) func(ctx context.Context, object, method string) error {
	return authz.Authorize(guard)
}

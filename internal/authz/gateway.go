package authz

import (
	"context"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/gateway"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// nameServer has the rights that callers of the name server's methods need, for all names.  The
// others need the right to administer the cluster.
var nameServer = map[string]acl.Action{
	"ping": acl.Lookup, "count": acl.Lookup, "lookup": acl.Lookup, "list": acl.Lookup, "yplookup": acl.Lookup,
	"register": acl.Register, "set_metadata": acl.Register, "remove": acl.Remove,
}

// Authorize applies the rights of a cluster to the callers of a node's gateway.
//
// The gateway calls objects as the node.  Servers of objects are called only after the caller's
// rights were checked here.  But the nodes' own objects check rights themselves, and would find
// those of a node: so a caller needs here what lets it use the method for any name.
func Authorize(guard *acl.Guard) func(ctx context.Context, object, method string) error {
	return func(ctx context.Context, object, method string) error {
		action, name := permission(object, method)
		return guard.Check(ctx, action, name)
	}
}

// Allowed is [Authorize] without entries in the audit log.
func Allowed(guard *acl.Guard) func(ctx context.Context, object, method string) bool {
	return func(ctx context.Context, object, method string) bool {
		action, name := permission(object, method)
		allowed, err := guard.Allowed(ctx, action)
		return err == nil && allowed(name)
	}
}

// permission returns what a request to the gateway requires.
func permission(object, method string) (action acl.Action, name string) {
	action, known := nameServer[method]
	switch {
	case method == gateway.AboutObject:
		return acl.Lookup, object
	case object == naming.ObjectID && known:
		return action, "*"
	case strings.HasPrefix(object, "Pyro."):
		return acl.Admin, ""
	}
	return acl.Call, object + "." + method
}

package authz

import (
	"context"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/gateway"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// nameServer lists the permission, for all names, that each name server method requires.  Other methods
// require admin.
var nameServer = map[string]acl.Action{
	"ping": acl.Lookup, "count": acl.Lookup, "lookup": acl.Lookup, "list": acl.Lookup, "yplookup": acl.Lookup,
	"register": acl.Register, "set_metadata": acl.Register, "remove": acl.Remove,
}

// Authorize applies the cluster's ACL to the callers of a node's gateway.
//
// The gateway calls objects with the node's identity.  The nodes' own objects check permissions
// themselves, but they would check the node's instead of the caller's.  So to call them, the caller
// needs the permission for all names.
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

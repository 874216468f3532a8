package acl

import (
	"context"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
)

// The handshake annotations of a connection that is made on behalf of another client.
const (
	forwarded = servedcall.ForwardedAnnotation // set by a node that forwards calls: the client's address
	calledAs  = "PCAS"                         // set by an HTTP gateway: the name by which clients call the object
)

// Direct returns a check for [core.DaemonOptions].ValidateHandshake that refuses connections made
// on behalf of another client, and passes the others to next, which may be nil.  A gateway may
// connect to an object that clients call by its own id, since it checks their permissions for that
// id.
//
// Nodes need it against a confused deputy: anybody could register a node's service under another
// name and call that.  A node would forward the call, which would then seem to come from a local
// program, with its wider permissions.
func Direct(next func(ctx context.Context, handshake any) (any, error)) func(ctx context.Context, handshake any) (any, error) {
	return func(ctx context.Context, handshake any) (any, error) {
		info := core.CallInfoFrom(ctx)
		_, passed := info.Annotations[forwarded]
		name, byGateway := info.Annotations[calledAs]
		isAliased := byGateway && string(name) != info.Object
		if passed || isAliased {
			return nil, &auth.Denied{Reason: "a node's own services accept no forwarded calls"}
		}
		if next == nil {
			return "hello", nil
		}
		return next(ctx, handshake)
	}
}

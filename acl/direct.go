package acl

import (
	"context"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
)

// The annotations in the handshake of a connection on behalf of somebody else.
const (
	forwarded = "PCFW" // by a node that passes calls on: the address of the client
	calledAs  = "PCAS" // by an HTTP gateway: the name by which clients call the object
)

// Direct returns a check for [core.DaemonOptions].ValidateHandshake that refuses connections on
// behalf of somebody else, and leaves the others to next, which may be nil.  A gateway may connect
// to an object that clients call by its own id, since it asks for their rights to that.
//
// Nodes need it: anybody may register a service of a node under another name, and call that.  Then
// the node, or another one, passes the call on, and it seems to come from a program on the node's
// own machine, which may do more.
func Direct(next func(ctx context.Context, handshake any) (any, error)) func(ctx context.Context, handshake any) (any, error) {
	return func(ctx context.Context, handshake any) (any, error) {
		info := core.CallInfoFrom(ctx)
		_, passed := info.Annotations[forwarded]
		if name, byGateway := info.Annotations[calledAs]; passed || byGateway && string(name) != info.Object {
			return nil, &auth.Denied{Reason: "a node's own services take no calls that others pass on"}
		}
		if next == nil {
			return "hello", nil
		}
		return next(ctx, handshake)
	}
}

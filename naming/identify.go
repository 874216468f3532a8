package naming

import (
	"context"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

// IdentifyMethod returns the method identify(secret, audience) of the object [AdminID], which
// answers [Operator.Identify] by calling identify.
func IdentifyMethod(identify func(ctx context.Context, secret, audience string) (name string, err error)) expose.Method {
	return expose.Method{
		Name: "identify", Params: []expose.Param{{Name: "secret"}, {Name: "audience"}}, Contract: expose.Idempotent,
		Func: func(ctx context.Context, args []any) (any, error) {
			secret, err := optionalText("secret", args[0])
			if err != nil {
				return nil, err
			}
			audience, err := nameArg("audience", args[1])
			if err != nil {
				return nil, err
			}
			return identify(ctx, secret, audience)
		},
	}
}

// Identify asks the nodes to authenticate a client of another server, which does not have the
// cluster's secrets.  secret is the client's secret, or a token that it signed for audience.  The
// name is empty if the secret has none, or if the nodes require no secret.
//
// The error is a python.SecurityError if the nodes refuse the secret, and [ErrOldNodes] if the node
// that answers lacks the method.
func (o *Operator) Identify(ctx context.Context, secret, audience string) (name string, err error) {
	err = o.client.ask(ctx, o.client.admin, "identify", &name, secret, audience)
	return name, oldIfUnknown(err)
}

package naming

import (
	"context"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

// Diagnoser reports the conditions of the nodes.
//
// Deprecated: Use [nameserver.Diagnoser].
type Diagnoser = nameserver.Diagnoser

// IdentifyMethod returns the method identify of the admin object.
//
// Deprecated: Use [nameserver.IdentifyMethod].
func IdentifyMethod(identify func(ctx context.Context, secret, audience string) (name string, err error)) expose.Method {
	return nameserver.IdentifyMethod(identify)
}

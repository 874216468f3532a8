package failover

import (
	"context"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Conn is the connection to one member.
type Conn interface {
	core.Caller
	core.Invoker
	Ping(ctx context.Context) error
	Metadata(ctx context.Context) (core.Metadata, error)
}

// Attempt makes one attempt at a call of [Proxy.Do], at the member with that URI. The proxy closes
// conn.
type Attempt func(ctx context.Context, member python.URI, conn Conn) error

// Do is Call for callers that make each attempt themselves.  It runs attempt for one member after
// the other, until that returns nil or an error that Call would not retry either.  The contract
// says whether an attempt with an unknown outcome may be retried.  The name appears in errors.
// Attempts never overlap, so one is canceled if its member answers no ping and there is another.
// Each call that attempt makes has its own [core.StableCallID].
func (p *Proxy) Do(ctx context.Context, name string, contract expose.Contract, attempt Attempt) error {
	return p.do(ctx, request{kind: doAttempt, name: name, contract: contract, attempt: attempt})
}

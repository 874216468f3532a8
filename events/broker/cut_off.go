package broker

import (
	"context"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
)

// refusingCluster is a [Cluster] that knows when its clients are better off at another node.
type refusingCluster interface {
	Refusal(ctx context.Context) error
}

// refuseIfCutOff fails a call at a node that is cut off, if the client has asked for that. Streams and
// ordinary topics need no quorum, so a client that finds no better node stops asking.
func (h *host) refuseIfCutOff(ctx context.Context) error {
	if _, asked := core.RequestAnnotation(ctx, servedcall.CutOffAnnotation); !asked {
		return nil
	}
	if !h.isRunning() {
		return &servedcall.NotRunError{Err: errNotRunning()}
	}
	node, ok := h.cluster.(refusingCluster)
	if !ok {
		return nil
	}
	// The class of this refusal ends no connection, not even a plain one.
	caller := servedcall.Caller{FailsOver: true, KeepsConnection: true, NeedsLog: true}
	if err := node.Refusal(context.WithValue(ctx, servedcall.CallerKey{}, caller)); err != nil {
		return &servedcall.NotRunError{Err: errcode.CutOff.New("%v", err)}
	}
	return nil
}

package core

import (
	"context"
	"strconv"

	"github.com/pyro-cluster/pyro-cluster/core/internal/relay"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/callmeta"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/once"
)

// StableCallID returns the id of the call that ctx belongs to, or "" outside of a served call.  It
// is the same in every attempt of one call, also at another server, and unique otherwise.  So a
// method can use it as the idempotency key of its outside effects.  Calls that the method makes have
// their own ids.
//
// Group proxies and nodes supply the id.  A call that a program repeats by itself gets a new one.
func StableCallID(ctx context.Context) string {
	id := callmeta.IDFrom(ctx)
	if id.IsZero() {
		return ""
	}
	if index, ok := ctx.Value(batchIndexKey{}).(int); ok {
		return id.String() + "-" + strconv.Itoa(index)
	}
	return id.String()
}

// batchIndexKey is the context key of a call's index in its batch.
type batchIndexKey struct{}

// batchedCall is the context of one call of a batch.
type batchedCall struct {
	*servedCall
	index int
}

func (c *batchedCall) Value(key any) any {
	if _, ok := key.(batchIndexKey); ok {
		return c.index
	}
	return c.servedCall.Value(key)
}

// setAnnotations stores the request's annotations, and moves the stable id out of them.  Otherwise a
// method that forwards its annotations would give its nested calls the same id.
func (c *servedCall) setAnnotations(a Annotations) {
	if id, ok := a[callmeta.IDAnnotation]; ok {
		delete(a, callmeta.IDAnnotation)
		if c.info.Native {
			c.id = relay.StableID(id, nil)
		}
	}
	c.info.Annotations = a
}

// stableID returns the id that the client has supplied, or else makes one.  An id from a stock
// client is ignored, because that client has only inherited it from a call that it is serving.
func (c *servedCall) stableID() callmeta.ID {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.id.IsZero() && c.info.Native {
		c.id = relay.StableID(nil, c.info.Annotations[once.Annotation])
	}
	if c.id.IsZero() {
		c.id = callmeta.NewID()
	}
	return c.id
}

// appendStableID appends an id to annotations, if the server takes it.
func (c *clientConn) appendStableID(annotations []byte, id callmeta.ID) []byte {
	if !c.stableIDs {
		return annotations
	}
	return relay.AppendStableID(annotations, id)
}

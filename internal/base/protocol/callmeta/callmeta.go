// Package callmeta has the metadata of calls: the id that all attempts of a call share, the sequence
// numbers by which retries are deduplicated, and what a context attaches to outgoing calls.
package callmeta

import (
	"context"
)

// Meta is the metadata of an outgoing call, which package core encodes and sends.  All of it is one
// context value, so that a call needs a single lookup.  It is immutable once it is in a context:
// [Extend] makes a copy.
type Meta struct {
	Annotations       []byte // in wire format, sorted by id
	Err               error  // why an annotation cannot be sent; calls fail with it
	CorrelationID     [16]byte
	HasCorrelationID  bool
	HasIdempotencyKey bool               // the caller has added an idempotency key to Annotations
	WantsPushback     bool               // see [WithPushback]
	StableID          ID                 // see [WithStableID]; sent only to servers that announce support
	Reply             *map[string][]byte // destination of the reply's annotations; may be nil
	Progress          *Progress          // see [WithSilenceLimit]; may be nil
}

// ContextKey is the context key of a *[Meta].
type ContextKey struct{}

// metaContext is context.WithValue in one allocation.
type metaContext struct {
	context.Context
	meta Meta
}

func (c *metaContext) Value(key any) any {
	if _, ok := key.(ContextKey); ok {
		return &c.meta
	}
	return c.Context.Value(key)
}

// Extend returns a context with a copy of ctx's metadata.  The caller modifies the copy before the
// context is used.
func Extend(ctx context.Context) (context.Context, *Meta) {
	c := &metaContext{Context: ctx}
	if inherited, ok := ctx.Value(ContextKey{}).(*Meta); ok {
		c.meta = *inherited
	}
	return c, &c.meta
}

// WithStableID returns a context whose call carries id.  A call with an idempotency key is left
// unchanged, because the server derives the id from the key.
func WithStableID(ctx context.Context, id ID) context.Context {
	if inherited, ok := ctx.Value(ContextKey{}).(*Meta); ok && inherited.HasIdempotencyKey {
		return ctx
	}
	ctx, meta := Extend(ctx)
	meta.StableID = id
	return ctx
}

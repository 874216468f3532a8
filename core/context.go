package core

import (
	"context"
	"time"
)

// Annotations are named byte strings that travel beside a payload, in both directions.  Ids have
// four ASCII characters; "STRM" and "BLBI" are Pyro's own, those of this project begin with "PC".
type Annotations map[string][]byte

// WithAnnotations returns a context whose calls carry a copy of the annotations, in addition to
// those it had.
func WithAnnotations(ctx context.Context, a Annotations) context.Context {
	ctx, out := extendCallMeta(ctx)
	for id, data := range a {
		out.annotate(id, data)
	}
	return ctx
}

// WithAnnotation is [WithAnnotations] for a single annotation, and costs less.
func WithAnnotation(ctx context.Context, id string, data []byte) context.Context {
	ctx, out := extendCallMeta(ctx)
	out.annotate(id, data)
	return ctx
}

// WithReplyAnnotations returns a context whose calls store the annotations of their replies in a:
// one call after the other, as each overwrites what the one before left.  A call without a reply
// leaves a as it was.
func WithReplyAnnotations(ctx context.Context, a *Annotations) context.Context {
	ctx, out := extendCallMeta(ctx)
	out.reply = (*map[string][]byte)(a)
	return ctx
}

// WantsReplyAnnotations reports whether calls with ctx store the annotations of their replies.
// Such calls have to be made one after the other.
func WantsReplyAnnotations(ctx context.Context) bool { return callMetaFrom(ctx).reply != nil }

type connectTimeoutKey struct{}

// WithConnectTimeout returns a context whose calls wait for a new connection as long as d, in place
// of [ProxyOptions].ConnectTimeout; zero or less means no bound but the context's own.
func WithConnectTimeout(ctx context.Context, d time.Duration) context.Context {
	return context.WithValue(ctx, connectTimeoutKey{}, d)
}

// WithCorrelationID returns a context whose calls carry id.  Calls made by a method inherit the id
// of the call it serves.
func WithCorrelationID(ctx context.Context, id [16]byte) context.Context {
	ctx, out := extendCallMeta(ctx)
	out.correlationID, out.hasID = id, true
	return ctx
}

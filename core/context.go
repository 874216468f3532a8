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

// WithReplyAnnotations returns a context whose calls store their reply's annotations in a.  Each
// call overwrites a, so make them one at a time.  A call without a reply leaves a unchanged.
func WithReplyAnnotations(ctx context.Context, a *Annotations) context.Context {
	ctx, out := extendCallMeta(ctx)
	out.Reply = (*map[string][]byte)(a)
	return ctx
}

// WantsReplyAnnotations reports whether calls with ctx store the annotations of their replies.
// Such calls have to be made one after the other.
func WantsReplyAnnotations(ctx context.Context) bool { return callMetaFrom(ctx).Reply != nil }

// ReplyAnnotationsFrom returns what [WithReplyAnnotations] set, or nil.
func ReplyAnnotationsFrom(ctx context.Context) *Annotations {
	return (*Annotations)(callMetaFrom(ctx).Reply)
}

type connectTimeoutKey struct{}

// WithConnectTimeout returns a context whose calls use d instead of [ProxyOptions].ConnectTimeout.
// With zero or less, only the context limits a connect.
func WithConnectTimeout(ctx context.Context, d time.Duration) context.Context {
	return context.WithValue(ctx, connectTimeoutKey{}, d)
}

// WithCorrelationID returns a context whose calls carry id.  Calls made by a method inherit the id
// of the call it serves.
func WithCorrelationID(ctx context.Context, id [16]byte) context.Context {
	ctx, out := extendCallMeta(ctx)
	out.CorrelationID, out.HasCorrelationID = id, true
	return ctx
}

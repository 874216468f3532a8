// Package corehook gives this module access to state that package core does not export.  Package
// core sets the variables when it is initialized.
package corehook

import (
	"context"

	"github.com/pyro-cluster/pyro-cluster/internal/callid"
)

// HasStreams reports whether a *core.Proxy has item streams that have not ended.
var HasStreams func(proxy any) bool

// IsPlain reports whether a *core.Proxy is known to use connections that are not multiplexed.
var IsPlain func(proxy any) bool

// OwnsStream reports whether a *core.Forwarded is about an item stream that began at a *core.Proxy.
var OwnsStream func(proxy, request any) bool

// WithStableID returns a context for the attempts of one call, which carry that id.
var WithStableID func(ctx context.Context, id callid.ID) context.Context

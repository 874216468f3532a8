// Package corehook gives this module access to state that package core does not export.  Package
// core sets the variables when it is initialized.
package corehook

// HasStreams reports whether a *core.Proxy has item streams that have not ended.
var HasStreams func(proxy any) bool

// IsPlain reports whether a *core.Proxy is known to use connections that are not multiplexed.
var IsPlain func(proxy any) bool

// OwnsStream reports whether a *core.Forwarded is about an item stream that began at a *core.Proxy.
var OwnsStream func(proxy, request any) bool

// Package corehook gives this module access to state that package core does not export.  Package
// core sets the variables when it is initialized.
package corehook

// HasStreams reports whether a *core.Proxy has item streams that have not ended.
var HasStreams func(proxy any) bool

// Package servedname tells a shared interceptor which object was called.  naming.Serve sets the
// name, and the guard of package acl reads it.
package servedname

import "context"

type key struct{}

// With returns a context for a call of the object with this name.
func With(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, key{}, name)
}

// From returns the name that [With] has set, or "".
func From(ctx context.Context) string {
	name, _ := ctx.Value(key{}).(string)
	return name
}

package servedcall

import "context"

type objectNameKey struct{}

// WithObjectName returns a context for a call of the object with this name.  naming.Serve sets the
// name, so that a shared interceptor, such as the guard of package acl, can tell which object was called.
func WithObjectName(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, objectNameKey{}, name)
}

// ObjectName returns the name that [WithObjectName] has set, or "".
func ObjectName(ctx context.Context) string {
	name, _ := ctx.Value(objectNameKey{}).(string)
	return name
}

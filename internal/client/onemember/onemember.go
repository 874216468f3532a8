// Package onemember lets a server ask the nodes about one member, instead of its whole group.
package onemember

import (
	"context"

	"github.com/pyro-cluster/pyro-cluster/core"
)

// Annotation carries a URI in a request of members or members_after.  The answer may then leave out
// the members with other URIs.
const Annotation = "PCMU"

// With returns a context whose member lookups ask only for the members with the given URI.
func With(ctx context.Context, uri string) context.Context {
	return core.WithAnnotation(ctx, Annotation, []byte(uri))
}

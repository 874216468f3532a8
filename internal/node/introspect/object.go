// Package introspect presents remote objects and their values to people, in the same way for the
// command line and the web UI.
package introspect

import (
	"context"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/client/details"
)

// Object asks a server for the methods and attributes of an object.  The details are nil if the
// server provides none, as stock Pyro daemons do.
func Object(ctx context.Context, uri python.URI, opts core.ProxyOptions) (core.Metadata, *expose.Details, error) {
	object := core.NewProxy(uri, opts)
	defer object.Close()
	meta, err := object.Metadata(ctx)
	if err != nil {
		return meta, nil, err
	}
	found, err := details.AskForDisplay(ctx, uri, opts)
	return meta, found, err
}

// Package introspect presents remote objects and their values to people, in the same way for the
// command line and the web UI.
package introspect

import (
	"context"
	"errors"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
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
	id := uri.Object
	uri.Object = "Pyro.Daemon"
	daemon := core.NewProxy(uri, opts)
	defer daemon.Close()
	var answer struct {
		Details *expose.Details `pyro:"details"`
	}
	err = daemon.Call(ctx, "get_metadata", &answer, id, python.Kwargs{"details": true})
	if _, refused := errors.AsType[*python.Exception](err); err == nil || refused {
		return meta, answer.Details, nil
	}
	return meta, nil, err
}

// Package details fetches what a server knows of an object beyond Pyro's metadata.
package details

import (
	"context"
	"errors"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Ask asks the daemon of an object for its details.  They are nil if the daemon has none, or
// admits this client only to the object.
func Ask(ctx context.Context, uri python.URI, opts core.ProxyOptions) (*expose.Details, error) {
	id := uri.Object
	uri.Object = "Pyro.Daemon"
	daemon := core.NewProxy(uri, opts)
	defer daemon.Close()
	var answer struct {
		Details *expose.Details `pyro:"details"`
	}
	err := daemon.Call(ctx, "get_metadata", &answer, id, python.Kwargs{"details": true})
	_, hasNone := errors.AsType[*python.Exception](err)
	if hasNone || errors.Is(err, core.ErrAccessDenied) {
		return nil, nil
	}
	return answer.Details, err
}

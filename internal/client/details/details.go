// Package details fetches what a server knows of an object beyond Pyro's metadata.
package details

import (
	"context"
	"errors"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// answer has the keys that servers add to Pyro's metadata.
type answer struct {
	Details    *expose.Details   `pyro:"details"`    // from a server in Go
	Signatures map[string]string `pyro:"signatures"` // from a server with the Python package
}

// Ask asks the daemon of an object for its details.  They are nil if the daemon has none, or
// admits this client only to the object.
func Ask(ctx context.Context, uri python.URI, opts core.ProxyOptions) (*expose.Details, error) {
	found, err := ask(ctx, uri, opts)
	return found.Details, err
}

// AskForDisplay is like [Ask], but also returns the signatures of a Python server.  A gateway must
// not use those: it takes a method with a signature for one in Go, and would not have its result masked.
func AskForDisplay(ctx context.Context, uri python.URI, opts core.ProxyOptions) (*expose.Details, error) {
	found, err := ask(ctx, uri, opts)
	if found.Signatures != nil {
		return &expose.Details{Methods: found.Signatures}, err
	}
	return found.Details, err
}

func ask(ctx context.Context, uri python.URI, opts core.ProxyOptions) (answer, error) {
	id := uri.Object
	uri.Object = "Pyro.Daemon"
	daemon := core.NewProxy(uri, opts)
	defer daemon.Close()
	var found answer
	err := daemon.Call(ctx, "get_metadata", &found, id, python.Kwargs{"details": true})
	_, hasNone := errors.AsType[*python.Exception](err)
	if hasNone || errors.Is(err, core.ErrAccessDenied) {
		return answer{}, nil
	}
	return found, err
}

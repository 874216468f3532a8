package protocol

import (
	"errors"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// TooManyFilters returns Pyro's exception for a query with more than one filter.
func TooManyFilters() error {
	return python.ValueError.New("you can only filter on one thing at a time")
}

// ErrUnknownNode is naming.ErrUnknownNode.  The admin object recognizes it in the errors of an Admin.
var ErrUnknownNode = errors.New("naming: unknown node")

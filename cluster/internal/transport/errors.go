package transport

import (
	"errors"
)

// Errors of requests.  The first two say whether a request may be sent again.
var (
	// ErrNotRun means that a request certainly had no effect.
	ErrNotRun = errors.New("cluster: not the leader")
	// ErrLost means that the connection broke, or the time ran out, while a request was in flight.
	// The other node may have handled it.
	ErrLost = errors.New("cluster: no answer from the other node")

	// Package cluster exports these.
	ErrStopped      = errors.New("cluster: node is stopped")
	ErrWrongCluster = errors.New("cluster: the other node belongs to a different cluster")
	ErrRemoved      = errors.New("cluster: this node was removed from the cluster")
)

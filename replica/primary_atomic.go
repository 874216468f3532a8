package replica

import (
	"bytes"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// keepOrUndo ends an atomic call.  It undoes the call if that has failed, or has left a state that cannot be saved.
func (s *state) keepOrUndo(c *call, o outcome) outcome {
	after, err := s.snapshotObject()
	switch {
	case err == nil && !o.raised:
		s.undo = bytes.Clone(after) // Snapshot may reuse its buffer
		return o
	case err == nil && bytes.Equal(after, s.undo):
		return o
	case !o.raised:
		o = s.outcome(c, nil, python.RuntimeError.New("%s() is undone, because its state cannot be saved: %v", c.method, err))
	}
	s.spoiled = s.restoreObject(s.undo)
	return o
}

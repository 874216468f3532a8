package replica

import (
	"bytes"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// With [Options].Atomic a snapshot follows each call.  It serves to undo the next call, and the last one of a batch is
// the state that is saved.

// prepareUndo takes the snapshot before a call, unless that of the previous call is at hand.
func (s *state) prepareUndo() error {
	if s.undo != nil {
		return nil
	}
	before, err := s.snapshotObject()
	if err == nil {
		s.keepForUndo(before)
	}
	return err
}

// keepForUndo copies the snapshot, because Snapshot may reuse its buffer.  The copy is never nil.
func (s *state) keepForUndo(snapshot []byte) {
	if s.undo == nil {
		s.undo = []byte{}
	}
	s.undo = append(s.undo[:0], snapshot...)
}

// keepOrUndo ends an atomic call, and returns its outcome.  It undoes the call if that has failed, or has left a state
// that cannot be saved.
func (s *state) keepOrUndo(c *call, o outcome) outcome {
	after, err := s.snapshotObject()
	switch {
	case err == nil && !o.raised:
		s.keepForUndo(after)
		return o
	case err == nil && bytes.Equal(after, s.undo):
		return o
	case !o.raised:
		o = s.outcome(c, nil, python.RuntimeError.New("%s() was undone, because its changes cannot be saved: %v", c.method, err))
	}
	if s.isUnverifiable {
		err = s.restoreObject(s.undo)
	} else {
		err = s.restoreSaved(s.undo, true) // A Restore that merges would keep what the call has added.
	}
	if err != nil {
		s.spoiled = fmt.Errorf("cannot undo a call of %s(): %w", c.method, err)
	}
	return o
}

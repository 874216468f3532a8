package fsm

import "errors"

var (
	// ErrCorrupt is the error for a corrupt log entry or snapshot.
	ErrCorrupt = errors.New("fsm: damaged data")
	// ErrUnknownCommand is the error for a log entry or snapshot of a newer version, and for an
	// unknown kind of command.  The node must then stop, since skipping an entry would make it
	// diverge.
	ErrUnknownCommand = errors.New("fsm: unknown command")
	// ErrEventsLost is the error of an event store for events that the state lists, but no node
	// has.
	ErrEventsLost = errors.New("events are lost on all nodes")
)

package fsm

import "errors"

var (
	// ErrCorrupt refuses a log entry or snapshot whose bytes are damaged.
	ErrCorrupt = errors.New("fsm: damaged data")
	// ErrUnknownCommand refuses a log entry or snapshot of a newer version, and a log entry with a
	// kind of command that is not known here.  The node must stop then: a replica that skips an
	// entry is no replica.
	ErrUnknownCommand = errors.New("fsm: unknown command")
	// ErrEventsLost is the error of a store of events that the state counts, and that no node has.
	ErrEventsLost = errors.New("events are lost on all nodes")
)

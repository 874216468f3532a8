// Package fsm is the replicated state machine of the name server.  It keeps names, object groups,
// leases, locks, the latest changes of all these, the nodes' addresses, the event server's callback
// subscribers, and the sessions that make retried writes happen once.
//
// It is a pure function of its state and a log entry.  It reads no clock, draws no random number,
// does no I/O, starts no goroutine and never depends on the order of a map.  So every node that
// applies the same log has the same state and writes the same snapshot.  The leader decides
// whatever could differ between nodes before it enters the log: the time, who is asking, which
// names a regular expression matches.
//
// [State] holds the current state.  One goroutine calls [State.Apply], for one log entry after the
// other.  [State.View] gives readers an immutable view without copying.  [State.Observe] tells
// what each log entry changed, [View.Since] what has changed since a revision.
package fsm

// The files, from the top down:
//
//	state.go             State, the entry point
//	apply*.go, txn.go    what each command does to the next view
//	snapshot*.go         the format of a snapshot, its writer and its reader
//	codec.go, coder.go   the format of a log entry, and the fields that both formats are made of
//	history.go, view.go  what readers can ask
//	name.go, topic.go... the values that a view holds

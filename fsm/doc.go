// Package fsm is the replicated state machine of the cluster.  It holds names, object groups,
// leases, locks, the recent history of all these, the nodes' addresses, the event broker's callback
// subscribers, the metadata of durable topics, documents, and the sessions that deduplicate retried
// writes.
//
// It is deterministic: a pure function of its state and a log entry.  It reads no clock, draws no
// random number, does no I/O, starts no goroutine and never depends on the order of a map.  So
// every node that applies the same log has the same state and writes the same snapshot.  The leader
// decides whatever could differ between nodes before it enters the log: the time, the caller, and
// which names a regular expression matches.
//
// [State] holds the current state.  One goroutine calls [State.Apply] for each log entry in turn.
// [State.View] gives readers an immutable view without copying.  [State.Observe] reports what each
// log entry changed, and [View.Since] what has changed since a revision.  [State.Announce] says
// which readers a log entry concerns.
//
// It is a part of the product, and its API may change in any release.
package fsm

// Stored data: a node replays the logs of every release, so each kind of command stays, and so does each
// test of the state's format.  Without one, an old log would lead to another state, and no error would
// show it.
//
// The files, from the top down:
//
//	state.go             State, the entry point
//	subject.go           which readers a log entry concerns
//	apply*.go, txn.go    what each command does to the next view
//	snapshot*.go         the format of a snapshot, its writer and its reader
//	codec.go, coder.go   the format of a log entry, and the fields that both formats are made of
//	history.go, view.go  what readers can ask
//	name.go, topic.go... the values that a view holds

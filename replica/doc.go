// Package replica replicates a Go object across several machines, for high availability.  Callers
// see one object.  It survives the loss of all but one of the machines, and of all of them if one
// comes back.
//
//	err := replica.Serve(ctx, "bank", &Bank{}, replica.Options{})
//
// The object is an ordinary value with methods.  Its state is its JSON, unless it has Snapshot and
// Restore ([Object]).  Each program that serves it is a replica, and a member of the object group of
// that name.  So package failover and stock Pyro clients can call any of them.
//
// A call that changes the object is appended to a log, a durable topic of the cluster.  Every
// replica runs the calls in log order (state machine replication), and the one that was called
// replies.  Go clients send idempotency keys ([expose.Numbered]), and the reply cache is part of
// the replicated state.  So a call that is retried, at any replica, gets its first result.
//
// Methods must be deterministic.  They get the time, random numbers and the caller from [Now],
// [Rand] and [Caller], and use no other outside input.  For other objects, [Options].Primary
// selects active/standby: one replica runs the calls, and the others receive its state.  With
// [Options].Atomic, a call that fails then changes nothing.
//
// In active mode only one build of the program serves at a time, and the replicas of other builds wait
// as standbys.  In both modes, a build that would drop stored values does not serve, see [Serve].
//
// docs/go/replicas.md has the rules, and what callers notice of failures.
//
// # How it works
//
//	caller ─► front ─► gate ─► queue ─► log ─► state.run ─► caller     changes: member.write, member.follow
//	caller ─► front ─► readIndexer ─► waitApplied ─► method ─► caller  reads: member.read
//
// Periodically the replicas compare checksums of their states (votes), and one of them saves a
// snapshot in a second topic.  The log before it is then purged.  A new replica starts from a
// fresh snapshot (transfer.go).
package replica

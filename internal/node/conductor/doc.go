// Package conductor turns several Python servers of the same class into one highly available,
// replicated object.  They are servers of pc.serve, or stock Pyro servers with methods that get and
// set their state.  Clients need no changes.  The object's log is a durable topic, stored on a quorum
// of the nodes.  Every node accepts calls ([Service]), and the Raft leader drives the servers, called
// members, in one of two modes.
//
// The leader sheds calls that cannot finish by their deadline, after deduplication and before they
// start or enter the log.  It also decides which calls are reads, by the contracts of the member that
// runs them.  Before a planned change of leader, [Service.HandOver] lets the running calls finish.
//
// # Primary mode
//
// One member, the primary, runs each call (primary-backup replication).  The client's node forwards
// the call to the leader, with an idempotency key.  The leader sends the queued calls, and a
// request for the state, to the primary as one batch.  It commits the replies and the state in one
// record, and only then answers.  The next batch runs meanwhile, and takes further calls until that
// commit has ended.  Committed calls are never replayed.
//
//   - Reads run on the primary, in order. Their replies wait for the commit of all earlier calls,
//     and for a check of the leader's lease. A batch of reads has a commit only if the member has
//     asked for one at its resync.
//   - When the primary dies or hangs, or its state cannot be saved, it steps down. All members are
//     resynced to the committed state, and one takes over. An uncommitted call is retried once, in
//     a batch of its own, if a caller still waits.
//   - A server of the Python package sends the replies of a batch together, and each held reply
//     states its service time. Its kernel sends them soon if a later call hangs, so the oldest
//     unanswered request is the one that hangs. A skip waits that long before it drops a call.
//   - The leader writes by compare-and-append, so a deposed leader commits nothing after the first
//     record of its successor. That also resolves appends whose outcome is unknown.
//   - A stock server cannot refuse a deposed leader. So the log names a member before it gets a
//     request, and a new leader prefers the members that the log does not name. If it has to take a
//     named one, it waits for orphaned requests to finish before the resync, and again if a batch
//     shows that calls take longer than that wait. A method that raises Pyro's CommunicationError
//     looks like an orphan too, because its server closes the connection without a reply.
//
// An object of the Python package that has tables commits deltas in place of its state.  Standbys follow
// them, a rollback drops those that are not committed, and a snapshot is copied from a member in the
// background when the deltas outweigh the last one.  chain.go has the records, and chain_member.go the
// protocol with the servers.
//
// The calls of such a server can publish events, which commit with their batch.  outbox.go explains how
// they reach their topics exactly once, and primary_publish.go has the protocol with the servers.
//
// Such servers create their object by joining.  tombstone.go explains why they cannot revive one that has ended.
//
// # Active mode
//
// Every member runs every call (state machine replication; Schneider, Implementing fault-tolerant
// services using the state machine approach).
//
// The leader appends the calls that may change the object to the log, which orders them and holds
// each once, whatever happens to the nodes.  The leader's engine reads the log, sends each call
// to all members in that order, and caches the first reply for the client's node.  Requests stay as
// the clients encoded them.
//
// Periodically the engine reads a member's state and appends it to the log as a checkpoint.  A
// resync sets a member to the last checkpoint and replays the calls after it.
//
// Failures are handled as follows:
//
//   - A member restarts, is new, or was unreachable. It is resynced while the others continue.
//   - A member is slow. The first reply wins, and the member follows at its own pace. If the calls
//     that it lacks have been purged, it is resynced.
//   - The leader dies. It is unknown which of the last calls each member has run, so the next
//     leader resyncs all members. The replay recomputes the replies, so clients of the other nodes
//     only wait a moment.
//   - A call of the dead leader is still running (an orphan), and would change the member after its
//     resync. A stock server gives no sign of that, so the next leader waits before it sets the
//     state. If the replay shows that a call takes more than half of that wait, it waits longer and
//     starts again ([activeSession.catchUp]). A stock server runs at most one orphan for each
//     connection: it cannot send the reply, and closes the connection.
//   - The leader is paused, is replaced, and resumes in the middle of sending a call. It checks its
//     lease before and after each send. If the lease has expired, it writes a reset record, and the
//     new leader resyncs that member. Until then the member may give a wrong reply. Only a server
//     that checks a fencing token could prevent that.
//   - Two members reply differently. The states of all members are read at the same position in the
//     log. The most common state becomes a checkpoint, and the other members are resynced. If the
//     states are equal, only the reply is nondeterministic, such as a time, and the status reports
//     that.
//   - A call crashes, or disconnects, every member that runs it. After each has tried, a record in
//     the log skips the call.
//   - All members die. The log has the state, and calls wait for a member.
package conductor

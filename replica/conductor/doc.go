// Package conductor makes several stock Pyro servers of the same class one highly available object
// in one of two modes.  Neither the servers nor their clients know of it.
//
// # Primary mode
//
// One member, the primary, runs each call (primary-backup replication).  The node of the client
// forwards the call to the leader, with an idempotency key.  The leader sends the calls that wait,
// and a request for the state, to the primary in one write.  It commits the replies and the state in
// one record, and only then answers.  The next batch runs meanwhile.  Committed calls are never
// replayed.
//
//   - Reads run on the primary, in order.  Their replies wait for the commit of all earlier calls,
//     and for a check of the leader's lease.
//   - When the primary dies or hangs, or its state cannot be saved, it steps down.  All members get
//     the committed state, and one takes over.  An uncommitted call runs once more, alone.
//   - The leader writes by compare-and-append, so a deposed one commits nothing after the first
//     record of its successor.  That also decides appends whose outcome is unknown.
//   - A stock server cannot refuse a deposed leader.  So the log names a member before it gets a
//     request, and a new leader prefers the members that it does not name.  If it has to take a named
//     one, it waits before the resync, and again if a batch shows that calls take longer than that.
//
// # Active mode
//
// Every member runs every call (state machine replication; Schneider, Implementing fault-tolerant
// services using the state machine approach).
//
// The object has a durable topic, whose log is on the disks of a majority.  Each node takes calls
// from clients and appends those that may change the object.  So the log has them in one order, and
// each once, whatever happens to the nodes ([Service]).  The node that leads has a conductor for
// the object.  That reads the log, sends each call to all members in its order, and keeps the first
// answer, for which the client's node asks.  Requests stay as the clients have encoded them.
//
// From time to time the conductor has a member tell its state and puts that into the log as well.
// Such a checkpoint and the calls after it make any member what the others are.
//
// What can fail, and what happens then:
//
//   - A member dies, is new, or was away.  It gets the last checkpoint and runs the calls after it,
//     while the others go on.
//   - A member is slow.  The first answer counts.  The member follows as fast as it can.  When the
//     calls that it lacks are no longer in memory, it gets a checkpoint.
//   - The leading node dies.  Nobody knows which of the last calls each member has run.  So the
//     next leader gives every member the last checkpoint, and has it run the calls after it again.
//     That makes the answers once more, so clients of the other nodes wait a moment and get them.
//   - A call still runs when its node dies, and ends after the next leader has set the state of its
//     member.  A stock server gives no sign of that.  So the next leader waits before it sets the
//     state.  Running the calls again then shows how long they take.  If one takes longer than the
//     leader has waited, the leader waits for longer and begins again ([member.catchUp]).  A stock
//     server runs one such call for a connection at most: it cannot send the answer, and gives the
//     connection up.
//   - The leading node stands still, another one takes over, and the first one wakes up in the
//     midst of sending a call.  It sends nothing without a promise that nobody else leads, and
//     looks again when it has sent.  If the promise was over by then, it says so in the log, and
//     the new leader sets the state of that member again.  Between the two, the member may give a
//     wrong answer.  Only a server that knows the leader's term could prevent that.
//   - Two members answer differently.  All are asked for their states at the same place in the
//     log.  The state that most of them have becomes a checkpoint, which the others get.  If the
//     states are equal, the method only answers differently, as with a time, and that is reported.
//   - A call ends the process, or the connection, of every member that runs it.  After each has
//     tried, the log says that this call is left out.
//   - All members die.  The log has the state.  Calls wait for a member.
package conductor

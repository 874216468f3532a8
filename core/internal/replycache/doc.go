// Package replycache records the outcomes of calls, so that a client that got no reply can still
// learn whether its call was executed (and with what reply), was never executed, or is running.
//
// A daemon has one [Store].  Each connection has a [Session] in it, in which the client numbers its
// calls.  A session has slots, each with one call and its reply.  The next call in a slot
// acknowledges the previous reply, so a session needs only as many slots as the client has
// concurrent calls (like the slots of NFS sessions, RFC 8881, 2.10.6).
//
// # Eviction
//
// A full table evicts its oldest large replies and ended sessions.  If a call still gets no record,
// the table evicts the largest session in which no call runs, whose client must then connect again.
// Whatever was evicted is [Forgotten]: the outcome is unknown, and the call cannot run again.
//
// # Files
//
// A killed or paused process cannot report its calls.  So a store's table can be a memory-mapped
// file, which survives the process and is written without system calls.  Other processes on the
// machine that use the same directory read it.
//
// The owner writes a heartbeat into its table every 50 ms, so that the others can tell when it
// hangs.  A paused process may resume at any moment, so a process that answers for it first sets
// the fence in its table.  The owner marks a call as running and then checks the fence; if that is
// set, the call does not run.  The reader sets the fence and then looks for the call.  At least one
// of the two sees the other (Dekker's algorithm), so a call that the reader does not find will
// never run.  A fenced owner continues with a new table.
//
// The owner holds a lock on the file (flock), which ends with the process.  A call that is marked
// as running in a dead process's table was interrupted, and its effect is unknown.
package replycache

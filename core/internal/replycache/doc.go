// Package replycache keeps what became of calls, so that a client whose call got no answer can still
// learn it: executed, with the answer; never executed; or running.
//
// A daemon keeps the answers in a [Store]. Each connection has a [Session] there, in which its
// client numbers the calls. A session has slots; each holds one call and its answer. The next call
// in a slot says that the client does not need the answer of the one before any more, so a
// session needs no more slots than its client makes calls at once (as the slots of NFS sessions,
// RFC 8881, 2.10.6).
//
// # Files
//
// A process that was killed, or that is stopped, cannot tell what became of its calls. So the table
// of a store can be a file that is mapped into memory: what is written there survives the process,
// and costs no system call. Other processes of the machine that have the same directory read it.
//
// The owner writes the time into its table every 50 ms, so that the others see whether it hangs.
// A stopped process may go on at any moment. Whoever answers for it first sets the fence in its
// table. The owner marks a call as running, and then looks at the fence; if it is set, the call
// does not run. The reader sets the fence, and then looks for the call. So one of the two sees the
// other (Dekker's algorithm), and a call that the reader does not find will never run. The owner
// goes on with a new table.
//
// Its owner holds a lock on the file (flock), which ends with the process. A call that is marked as
// running in the table of a dead process was interrupted in the midst of its method: nobody can
// know how far that came.
package replycache

package expose

import (
	"context"
	"sync"
	"time"
)

// Options say how a Go value appears to callers. The zero value exposes the exported methods
// under snake_case names, and no field. A method may take a context.Context first and may return an
// error last. A last parameter of type [python.Kwargs] takes keyword arguments of any name, as
// Python's **kwargs; one of type ...any has them as a last value of that type, if there are some.
//
// Some exported methods are hidden unless Names lists them: those of Go's standard interfaces
// (String, Error, MarshalText and the like), those promoted from an embedded type of another
// package (Lock and Unlock of a sync.Mutex), and Close of an object that a [Factory] makes.
//
// A result is encoded after its method has returned and released its locks.  So unless the object
// is Serial, a method must return a copy of any map or slice that other calls change: Go aborts the
// whole process when a map is written while it is read.
type Options struct {
	// Names maps names of Go methods to the names under which they are called; "" or "-" hides one.
	// Use it for the plural of an acronym, since IDs would be called i_ds.
	Names map[string]string
	// Params names the parameters of methods, by exposed name, so that callers can use keywords:
	// {"deposit": {"account", "amount"}}.
	Params map[string][]string
	// Oneway lists exposed methods whose callers do not wait for a reply.
	Oneway []string
	// Contracts declares retry policies and deadlines, by exposed name.
	Contracts map[string]Contract
	// Outcome lets clients learn the outcome of a call of a [Once] method even if its server
	// crashed in the middle of the method, hangs, or is partitioned away.  For that, methods record
	// the id of their call (core.CallIDFrom) in a store that all members of the group share:
	// usually a database, in the same transaction as the effect.  Clients then query a live member,
	// which calls Outcome.  It returns the result and true if the id is there.
	//
	// If it returns false, the call must never take effect, although its server may still be
	// running it.  So Outcome must first fence the call: it records the id itself, which makes the
	// late transaction fail.  A method that raised an exception has recorded no id, so it may run
	// again.  Oneway calls, and calls of clients that send no ids, have none.  An error means that
	// the outcome is unknown for now, and the client asks again.
	//
	// In SQL, make the id the primary key, and let Outcome insert it with ON CONFLICT DO NOTHING
	// before it reads the result.  Keep each row until the call's deadline has passed and no hung
	// server can still commit the call, or the call may run twice.
	Outcome func(ctx context.Context, call string) (result any, ran bool, err error)
	// Docs holds the docstrings of methods, by exposed name (see [Details]).
	Docs map[string]string
	// Readable and Writable list the fields of a struct that clients see as attributes, by exposed
	// name: snake_case, or that of a `pyro:"name"` tag.  Clients can read both kinds and set those
	// in Writable, to None only if the field is a pointer or an interface.  Fields need Lock,
	// Serial or both.
	Readable, Writable []string
	// Lock is the lock that the object's own methods take, such as &bank.mu.  The daemon holds it
	// while it sets an attribute, and while it reads and encodes one; for reading, it takes the
	// read lock of a sync.RWMutex.  Code that runs meanwhile must not take it: marshaling methods
	// such as MarshalText, Read and Write of a [Servant], and the daemon's hooks.  An attribute
	// that is an iterator runs without it.  The objects of a [Factory] cannot have a Lock.
	Lock sync.Locker
	// Serial runs one call of the object at a time, including the encoding of its result.  Reading
	// or setting an attribute counts as a call.  So does producing each item of an iterator that a
	// method returned, but the item is encoded afterwards.  Calls take turns in order, and one that
	// cannot finish before its deadline is refused as not executed.
	Serial bool
	// Intercept, when not nil, wraps each method call and each access to an attribute (package
	// tracing makes spans with it).  It calls run once, with ctx or a context derived from it, and
	// returns the error of run.  It does not see calls that never reach the object, such as those
	// with a wrong number of arguments.
	Intercept func(ctx context.Context, member string, run func(ctx context.Context) error) error
	// Force replaces what is registered under the id.
	Force bool
	// IdleTimeout unregisters the object when nobody has called it for this duration, and no call
	// of it runs.  Zero means never.
	IdleTimeout time.Duration
	// OnIdle is called when IdleTimeout has unregistered the object.
	OnIdle func(id string)
}

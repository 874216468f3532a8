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
// Some exported methods are not meant for callers, who see them only if Names names them: those by
// which Go handles a value (String, Error, MarshalText and the like), those that an embedded type
// of another package has (Lock and Unlock of a sync.Mutex), and Close of what a [Factory] makes.
//
// A result is encoded after its method has returned and given back the locks that it took. So a
// method returns a copy of a map or slice that other calls change, unless the object is Serial: Go
// ends the whole process when a map changes while it is read.
type Options struct {
	// Names maps names of Go methods to the names under which they are called; "" or "-" hides one.
	Names map[string]string
	// Params names the parameters of methods, by exposed name, so that callers can use keywords:
	// {"deposit": {"account", "amount"}}.
	Params map[string][]string
	// Oneway lists exposed methods whose callers do not wait for a reply.
	Oneway []string
	// Contracts declares what may be repeated and how long calls may take, by exposed name.
	Contracts map[string]Contract
	// Outcome makes calls of [Once] methods end with an answer even if their server died in the
	// midst of the method, hangs, or is cut off.  For that, methods write the ids of their calls
	// (core.CallIDFrom) where all members of the object's group can look: a database, mostly, in
	// the transaction that has the effect.  A member that lives is then asked what became of a
	// call.  It returns true and the result if the id is there.
	//
	// If it returns false, the call must never have an effect, although its server may still live,
	// and go on: write the id there before, so that the late transaction fails.  A method that
	// raises an exception has written no id, so it may run again.  Oneway calls, and those of
	// clients that do not number them, have no id.  An error means that nobody can tell now, and
	// the client asks again.
	Outcome func(ctx context.Context, call string) (result any, ran bool, err error)
	// Docs say what methods do, by exposed name, for people who ask (see [Details]).
	Docs map[string]string
	// Readable and Writable list fields of a struct that callers see as attributes, by exposed
	// name: snake_case, or that of a `pyro:"name"` tag. They can read both and set those of
	// Writable, to None only if the field is a pointer or an interface. Fields need Lock, Serial
	// or both.
	Readable, Writable []string
	// Lock is the lock of the object's own methods, such as &bank.mu. It is held while an
	// attribute is read, until its value has been encoded, and while one is set; of a sync.RWMutex,
	// readers hold the read lock. What is called meanwhile must not take it: methods that encode
	// the value, such as MarshalText, Read and Write of a [Servant], and hooks of the daemon. An
	// iterator that is an attribute runs without it. The objects of a [Factory] cannot have one.
	Lock sync.Locker
	// Serial runs one call of the object at a time, until its result has been encoded; reading or
	// setting an attribute is a call, too. Iterators that its methods return take turns with them
	// for each item, which is encoded after that.
	Serial bool
	// Intercept, when not nil, is asked to run each method, and to read and set each attribute, for
	// what concerns all of them (package tracing makes spans).  It calls run once, with ctx or a
	// context that is made of it, and returns the error of run.  Calls that never reach the object,
	// such as those with wrong arguments, do not reach it either.
	Intercept func(ctx context.Context, member string, run func(ctx context.Context) error) error
	// Force replaces what is registered under the id.
	Force bool
	// IdleTimeout unregisters the object when nobody has called it for this duration, and no call
	// of it runs.  Zero means never.
	IdleTimeout time.Duration
	// OnIdle is called then.
	OnIdle func(id string)
	// HideFields asks for what is the default: no field is exposed.
	//
	// Deprecated: Leave it out.  Only the fields in Readable and Writable are exposed.
	HideFields bool
}

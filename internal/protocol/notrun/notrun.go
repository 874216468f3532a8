// Package notrun lets the services of a node refuse a call as not executed, which otherwise only the
// daemon can.  The flag of a python.Exception cannot say that: a method may return the exception of
// a nested call, and has run all the same.
package notrun

// Error is returned, unwrapped, by a method that has had no effect.  The daemon replies with Err,
// and tells the client that it may send the call again.
type Error struct{ Err error }

func (e *Error) Error() string { return e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

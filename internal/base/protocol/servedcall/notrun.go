package servedcall

// NotRunError is returned, unwrapped, by a method that has had no effect.  The daemon replies with Err,
// and tells the client that it may send the call again.
//
// It lets the services of a node refuse a call as not executed, which otherwise only the daemon can.
// The flag of a python.Exception cannot say that, because a method that has run may return the
// exception of a nested call.
type NotRunError struct{ Err error }

func (e *NotRunError) Error() string { return e.Err.Error() }
func (e *NotRunError) Unwrap() error { return e.Err }

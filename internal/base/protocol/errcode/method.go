package errcode

import "github.com/pyro-cluster/pyro-cluster/core/python"

// OfMethod converts the error that a method has returned into the error to send to its caller.
//
// Callers take a NamingError, or a DaemonError about an unknown object, to mean that their own call
// did not run.  That would be wrong if the error came from a nested call.  So a nested NamingError
// becomes a plain PyroError, and a nested DaemonError gets another message.  An exception that the
// method has created itself is not changed.
func OfMethod(err error) error {
	e := python.ExceptionOf(err)
	_, isBare := err.(*python.Exception)
	// The naming and group clients wrap the exceptions that they receive, and a received exception
	// has a traceback.  A service that relays an exception on purpose returns it unwrapped.
	isNestedNaming := e.Is(python.NamingError) && !isBare && e.Traceback != nil
	isNestedRefusal := e.NotExecuted && (e.Is(python.DaemonError) || Of(e) == Unavailable)
	switch {
	case isNestedNaming:
		return python.PyroError.New("NamingError in the remote method: %s", e.Text())
	case isNestedRefusal:
		return python.DaemonError.New("DaemonError in the remote method: %s", e.Text())
	}
	return err
}

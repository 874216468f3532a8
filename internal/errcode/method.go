package errcode

import "github.com/pyro-cluster/pyro-cluster/core/python"

// OfMethod returns the error to send for one that a method has returned.
//
// Callers take a NamingError, and a DaemonError about an unknown object, to mean that their own call did
// not run.  So if a nested call has failed with the first, it becomes a plain PyroError, and the second gets
// another message.  An exception that the method has made itself stays as it is.
func OfMethod(err error) error {
	e := python.ExceptionOf(err)
	_, isBare := err.(*python.Exception)
	// The clients of names and groups wrap what they have received, which has a traceback.  A service
	// that relays an exception on purpose returns it bare.
	isNestedNaming := e.Is(python.NamingError) && !isBare && e.Traceback != nil
	isNestedRefusal := e.Is(python.DaemonError) && e.NotExecuted
	switch {
	case isNestedNaming:
		return python.PyroError.New("NamingError in the remote method: %s", e.Text())
	case isNestedRefusal:
		return python.DaemonError.New("DaemonError in the remote method: %s", e.Text())
	}
	return err
}

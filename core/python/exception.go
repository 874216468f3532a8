package python

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// ExceptionClass is the class of a remote exception, "Pyro5.errors.NamingError" or
// "builtins.ValueError".  It is an error so that errors.Is(err, python.NamingError) asks for a
// class; a class also matches the exceptions of its subclasses.
type ExceptionClass string

// Pyro5's exceptions (Pyro5.errors) and the builtins that this project raises.
const (
	PyroError             ExceptionClass = "Pyro5.errors.PyroError"
	CommunicationError    ExceptionClass = "Pyro5.errors.CommunicationError"
	ConnectionClosedError ExceptionClass = "Pyro5.errors.ConnectionClosedError"
	TimeoutError          ExceptionClass = "Pyro5.errors.TimeoutError"
	ProtocolError         ExceptionClass = "Pyro5.errors.ProtocolError"
	MessageTooLargeError  ExceptionClass = "Pyro5.errors.MessageTooLargeError"
	SerializeError        ExceptionClass = "Pyro5.errors.SerializeError"
	NamingError           ExceptionClass = "Pyro5.errors.NamingError"
	DaemonError           ExceptionClass = "Pyro5.errors.DaemonError"
	SecurityError         ExceptionClass = "Pyro5.errors.SecurityError"

	AttributeError  ExceptionClass = "builtins.AttributeError"
	IndexError      ExceptionClass = "builtins.IndexError"
	KeyError        ExceptionClass = "builtins.KeyError"
	PermissionError ExceptionClass = "builtins.PermissionError"
	RuntimeError    ExceptionClass = "builtins.RuntimeError"
	TypeError       ExceptionClass = "builtins.TypeError"
	ValueError      ExceptionClass = "builtins.ValueError"
	StopIteration   ExceptionClass = "builtins.StopIteration"
)

// Error makes the class usable as a target of errors.Is.
func (c ExceptionClass) Error() string { return string(c) }

// Is reports whether target is c or one of its base classes.
func (c ExceptionClass) Is(target error) bool {
	want, ok := target.(ExceptionClass)
	if !ok {
		return false
	}
	for ; c != ""; c = parents[c] {
		if c == want {
			return true
		}
	}
	return false
}

// New returns an exception of class c with one argument, its text.
func (c ExceptionClass) New(format string, args ...any) *Exception {
	return &Exception{Class: c, Args: []any{fmt.Sprintf(format, args...)}}
}

// parents is Pyro5's hierarchy of exceptions.
var parents = map[ExceptionClass]ExceptionClass{
	CommunicationError:    PyroError,
	ConnectionClosedError: CommunicationError,
	TimeoutError:          CommunicationError,
	ProtocolError:         CommunicationError,
	MessageTooLargeError:  ProtocolError,
	SerializeError:        ProtocolError,
	NamingError:           PyroError,
	DaemonError:           PyroError,
	SecurityError:         PyroError,
}

// Exception is an exception that the remote side raised, or that a method here raises with a class
// of its choice (any other Go error travels as a builtins.RuntimeError with its text, unless its
// type is registered with [RegisterError]).
type Exception struct {
	Class      ExceptionClass
	Args       []any          // the arguments of the exception, its text first
	Attributes map[string]any // its other attributes, without the traceback
	Traceback  []string       // the remote stack, outermost call first; lines end in a newline

	// NotExecuted is set when the server reports that it did not run the method: it is draining,
	// does not have the object, or could not read the request.  A retry is then safe, whatever the
	// method does.  The flag is not forwarded, since a method that returns the error of a nested
	// call did run.
	NotExecuted bool

	cause error
}

// Unwrap returns the error of a registered type that the exception stands for (see
// [RegisterError]), or nil.
func (e *Exception) Unwrap() error { return e.cause }

// Error returns the short class name and the arguments: "NamingError: unknown name: x".
func (e *Exception) Error() string {
	class := string(e.Class)
	class = class[strings.LastIndexByte(class, '.')+1:]
	if text := e.Text(); text != "" {
		return class + ": " + text
	}
	return class
}

// Text returns the arguments as Python's str(exception) does: the text itself if it is the only
// one, else a tuple.
func (e *Exception) Text() string {
	switch len(e.Args) {
	case 0:
		return ""
	case 1:
		if e.Args[0] == nil {
			return "None"
		}
		return fmt.Sprint(e.Args[0])
	}
	args := make([]string, len(e.Args))
	for i, arg := range e.Args {
		switch arg := arg.(type) {
		case nil:
			args[i] = "None"
		case string:
			args[i] = "'" + arg + "'"
		default:
			args[i] = fmt.Sprint(arg)
		}
	}
	return "(" + strings.Join(args, ", ") + ")"
}

// Is reports whether target is e's class or one of its base classes.
func (e *Exception) Is(target error) bool { return e.Class.Is(target) }

// ExceptionOf returns the exception that is sent for a method's error: the one that err wraps,
// Python's built-in TimeoutError for an expired deadline, or else a RuntimeError with err's text.
// (Pyro's own TimeoutError would tell the client that the connection has failed.)
func ExceptionOf(err error) (e *Exception) {
	defer func() {
		if recover() != nil { // err may be a typed nil pointer
			e = RuntimeError.New("%T without text", err)
		}
	}()
	if e := registeredError(err); e != nil {
		e.Class = sendableClass(e.Class)
		return e
	}
	if raised, ok := errors.AsType[*Exception](err); ok {
		sent := *raised
		sent.Class = sendableClass(raised.Class)
		return &sent
	}
	class := RuntimeError
	if c, ok := errors.AsType[ExceptionClass](err); ok {
		class = sendableClass(c)
	} else if errors.Is(err, context.DeadlineExceeded) {
		class = "builtins.TimeoutError"
	}
	return &Exception{Class: class, Args: []any{err.Error()}}
}

// sendableClass replaces class names from which no Python client can construct an exception.
func sendableClass(c ExceptionClass) ExceptionClass {
	switch {
	case c == "":
		return RuntimeError
	case c == PyroError || parents[c] != "" || !strings.HasPrefix(string(c), "Pyro5.errors."):
		return c
	}
	return PyroError
}

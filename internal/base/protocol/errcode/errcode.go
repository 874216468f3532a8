// Package errcode has the stable codes of the errors that clients branch on.  core/PROTOCOL.md lists
// them, and python/pyro_cluster/_codec/_codes.py is the same for Python.
//
// Stock Pyro knows these errors only by how their messages begin.  So those prefixes are stable
// too, and stand in for a missing code.
package errcode

import (
	"errors"
	"fmt"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Code identifies a kind of error.  It is empty for errors that have no code.
type Code string

// Attribute is the attribute of an exception that carries its code.
const Attribute = "_pyroErrorCode"

// The codes of exceptions.
const (
	UnknownName       Code = "unknown_name"
	AlreadyRegistered Code = "already_registered"
	UnknownNode       Code = "unknown_node"
	HistoryCompacted  Code = "history_compacted"
	LeaseExpired      Code = "lease_expired"
	ConditionFailed   Code = "condition_failed"
	ContractMismatch  Code = "contract_mismatch"
	UpgradeRequired   Code = "upgrade_required"
	KeyExpired        Code = "idempotency_key_expired"
	Overloaded        Code = "overloaded"
	TooManyCrashes    Code = "too_many_crashes"
	CutOff            Code = "cut_off"
)

var exceptions = map[Code]struct {
	class  python.ExceptionClass
	prefix string
}{
	UnknownName:       {python.NamingError, "unknown name: "},
	AlreadyRegistered: {python.NamingError, "name already registered: "},
	UnknownNode:       {python.NamingError, "unknown node: "},
	HistoryCompacted:  {python.NamingError, "the history does not go back that far: "},
	LeaseExpired:      {python.NamingError, "the lease has ended: "},
	ConditionFailed:   {python.NamingError, "a condition does not hold: "},
	ContractMismatch:  {python.NamingError, "cannot join group: the contract differs from that of "},
	UpgradeRequired:   {python.NamingError, "a node of the cluster runs an earlier version, which does not know this: "},
	KeyExpired:        {python.PyroError, "the idempotency key of the call has expired: "},
	Overloaded:        {"builtins.TimeoutError", "the object is overloaded: "},
	TooManyCrashes:    {python.ConnectionClosedError, "the router has given the call up: "},
	CutOff:            {python.PyroError, "the node is cut off: "},
}

// ErrKeyExpired answers a retry whose reply is no longer cached.  It is not a CommunicationError,
// since clients would retry that.
var ErrKeyExpired = KeyExpired.New("it may have run before, and was not run again")

// ErrOverloaded refuses a call that admission control has shed, and must be sent as not executed.
// Its class keeps the connection open, and clients without codes retry it until their deadline.
var ErrOverloaded = Overloaded.New("the call cannot finish before its deadline, and was not run")

// New returns an exception with the code.  The formatted details follow the code's prefix.
func (c Code) New(format string, args ...any) *python.Exception {
	kind := exceptions[c]
	e := kind.class.New("%s%s", kind.prefix, fmt.Sprintf(format, args...))
	e.Attributes = map[string]any{Attribute: string(c)}
	return e
}

// IsGivenUp reports whether the code says that a call may have run, and must not be retried.
func (c Code) IsGivenUp() bool { return c == KeyExpired || c == TooManyCrashes }

// IsDenial reports whether an exception is the ACL's refusal of a call.
func IsDenial(e *python.Exception) bool {
	// A denial has no code, so the text is the only signal.
	return e.Is(python.PermissionError) && strings.Contains(e.Text(), " may not call:")
}

// IsInvalidArgument reports whether an exception is a Python server's refusal of a call's arguments.
func IsInvalidArgument(e *python.Exception) bool {
	_, hasFaults := e.Attributes["_pyroInvalidArguments"]
	return hasFaults && e.Is(python.TypeError)
}

// Of returns the code of the exception that err wraps.
func Of(err error) Code {
	e, ok := errors.AsType[*python.Exception](err)
	if !ok {
		return ""
	}
	if e.Attributes[unavailableAttribute] == true {
		return Unavailable
	}
	if code, ok := e.Attributes[Attribute].(string); ok {
		return Code(code)
	}
	if !e.Is(python.PyroError) && e.Class != exceptions[Overloaded].class {
		return ""
	}
	// Stock Pyro sends no code, so the text is the only signal.
	text := e.Text()
	for code, kind := range exceptions {
		if e.Class == kind.class && strings.HasPrefix(text, kind.prefix) {
			return code
		}
	}
	return ""
}

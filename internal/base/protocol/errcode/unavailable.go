package errcode

import (
	"errors"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Unavailable is the code of a call that its method has refused before it had any effect.
//
// It travels as [Overloaded] with one more attribute, which is what peers of release 0.10 send and
// expect.
const Unavailable Code = "unavailable"

const (
	// unavailableClass is the class of an overload.
	unavailableClass = python.ExceptionClass("builtins.TimeoutError")

	unavailablePrefix    = "the member is unavailable: "
	unavailableAttribute = "_pyroUnavailable"
	// sessionAttribute marks the refusal of an object that has an instance for each connection.
	sessionAttribute = "_pyroHasSession"
)

// UnavailableError is the error that core.Unavailable returns.  It is sent as an ordinary PyroError,
// unless the daemon replaces it with its Refusal.
type UnavailableError struct{ Reason error }

func (u *UnavailableError) Error() string { return unavailablePrefix + u.reason() }

// Unwrap returns the ordinary exception first, so that an exception in the reason is never sent.
func (u *UnavailableError) Unwrap() []error {
	if u.Reason == nil {
		return []error{u.ordinary()}
	}
	return []error{u.ordinary(), u.Reason}
}

func (u *UnavailableError) reason() string {
	if u.Reason == nil {
		return "no reason is given"
	}
	return fmt.Sprint(u.Reason) // unlike Error, this survives a typed nil pointer
}

func (u *UnavailableError) ordinary() *python.Exception { return python.PyroError.New("%s", u.Error()) }

// Refusal returns the exception that must be sent as not executed.
func (u *UnavailableError) Refusal(hasSession bool) *python.Exception {
	e := unavailableClass.New("%s", u.Error())
	e.Attributes = map[string]any{Attribute: string(Overloaded), unavailableAttribute: true}
	if hasSession {
		e.Attributes[sessionAttribute] = true
	}
	return e
}

// Counted returns the exception that stands for the refusal in a member's statistics.  By its text,
// the nodes tell it from an application's own class of that name.
func (u *UnavailableError) Counted() *python.Exception {
	return python.ExceptionClass("Unavailable").New("refused the call as unavailable: %s", u.reason())
}

// AsUnavailable returns the UnavailableError that a method's error wraps.
func AsUnavailable(err error) (u *UnavailableError, ok bool) {
	if err == nil {
		return nil, false
	}
	defer func() {
		if recover() != nil { // err may be a typed nil pointer
			u, ok = nil, false
		}
	}()
	return errors.AsType[*UnavailableError](err)
}

// WithoutRefusal replaces an UnavailableError with an ordinary exception, and returns any other error
// unchanged.  It is for calls that may have had an effect, or that no other member could take.
func WithoutRefusal(err error) error {
	if u, ok := AsUnavailable(err); ok {
		return u.ordinary()
	}
	return err
}

// HasSession reports whether the refusal in err comes from a member that has the caller's session.
func HasSession(err error) bool {
	e, ok := errors.AsType[*python.Exception](err)
	return ok && e.Attributes[sessionAttribute] == true
}

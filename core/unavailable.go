package core

import (
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

// Unavailable returns the error with which a served method sends its call to another member of the
// group.  The method promises that it has had no effect, so the call fails over whatever its contract
// is.  The error may be wrapped.
//
//	conn, err := s.db.Conn(ctx)
//	if err != nil {
//		return core.Unavailable(err)
//	}
//
// A client asks at most five members, once each.  If none takes the call, it fails as not executed
// ([OutcomeOf]).  A call by key or in a session stays with its member, and fails in that way at once.
//
// The caller gets an ordinary exception instead from a replicated object, from the item of a stream,
// from any call of a batch but the first, and from an interceptor whose method has run.
func Unavailable(reason error) error { return &errcode.UnavailableError{Reason: reason} }

// refusalOf returns the exception with which a call is refused after [Unavailable].
func (d *Daemon) refusalOf(call *servedCall, u *errcode.UnavailableError) *python.Exception {
	o := d.object(call.info.Object)
	return u.Refusal(o != nil && o.hasSessions())
}

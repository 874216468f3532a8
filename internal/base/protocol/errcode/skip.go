package errcode

import "errors"

// ErrSkipMember is the cause in the core.LocalError of a failover.Attempt whose member lacks the
// method.  The call goes on to the next member, and ends with this error if all lack it.
var ErrSkipMember = errors.New("the member lacks the method")

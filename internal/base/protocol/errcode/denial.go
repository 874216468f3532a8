package errcode

import (
	"errors"
	"regexp"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// IsCallDenied reports whether the ACL has denied the use of this very method or attribute, and not
// a call that the method made.  A code could not tell the two apart.
func IsCallDenied(err error, object, member string) bool {
	e, ok := errors.AsType[*python.Exception](err)
	if !ok || !e.Is(python.PermissionError) {
		return false
	}
	// A denial names its call only in its text.
	action := ` may not call:` + regexp.QuoteMeta(object) + `\.(?:__[gs]etattr__|` + regexp.QuoteMeta(member) + `)[ :]`
	named, _ := regexp.MatchString(action, e.Text()) // fails only for invalid UTF-8, which names nothing
	return named
}

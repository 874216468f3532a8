package replica

import (
	"fmt"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
)

// lossError says that this build would drop stored values.  The replica then stays in its group, but does not serve.
type lossError struct {
	object string   // the name of the object
	paths  []string // the fields that would be dropped
}

// Error begins with the remedy, because a member's reason is cut short.
func (e *lossError) Error() string {
	prefix := e.object + ":"
	return fmt.Sprintf("set %s=%s to drop these stored fields, which this build lacks", builds.AcceptLoss, prefix+strings.Join(e.paths, ","+prefix))
}

var _ error = (*lossError)(nil)

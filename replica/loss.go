package replica

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/jsonstate"
)

// lossError says that this build would drop stored values.  The replica then stays in its group, but does not serve.
type lossError struct {
	object string // the name of the object
	losses []jsonstate.Loss
}

// Error begins with the remedy, because a member's reason is cut short.
func (e *lossError) Error() string {
	var items, causes []string
	for _, loss := range e.losses {
		items = append(items, e.object+":"+loss.Path)
		causes = append(causes, loss.Path+": "+loss.Cause)
	}
	return fmt.Sprintf("set %s=%s to drop stored values, or run a build that keeps them (%s)",
		builds.AcceptLoss, strings.Join(items, ","), strings.Join(causes, "; "))
}

// lossPolicy says which stored values a replica may drop.  The zero value allows none.
type lossPolicy struct {
	object   string
	accepted []string // paths of fields
}

func newLossPolicy(object string) (lossPolicy, error) {
	paths, err := accepted(builds.AcceptLoss, object)
	return lossPolicy{object, paths}, err
}

// allowLosses returns a *lossError unless the operator has accepted all the losses.  The error lists the accepted
// ones too, so that its assignment can replace the current one.
func (s *state) allowLosses(losses []jsonstate.Loss) error {
	for _, loss := range losses {
		if !slices.ContainsFunc(s.policy.accepted, loss.IsWithin) {
			return &lossError{s.policy.object, losses}
		}
	}
	for _, loss := range losses {
		s.logger.Warn("this build drops stored values, as "+builds.AcceptLoss+" allows", slog.String("field", loss.Path))
	}
	return nil
}

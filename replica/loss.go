package replica

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/jsonstate"
)

// lossError says that this build would drop stored values.  The replica then stays in its group, but does not serve.
type lossError struct {
	object string // the name of the object
	losses []jsonstate.Loss
}

func (e *lossError) Error() string {
	var causes []string
	for _, loss := range e.losses {
		causes = append(causes, loss.Path+": "+loss.Cause)
	}
	return fmt.Sprintf("%s (%s)", e.remedy(), strings.Join(causes, "; "))
}

func (e *lossError) remedy() string {
	var items []string
	for _, loss := range e.losses {
		items = append(items, e.object+":"+loss.Path)
	}
	return fmt.Sprintf("set %s=%s to drop stored values, or run a build that keeps them", builds.AcceptLoss, strings.Join(items, ","))
}

// obstacleOf returns the text of an error for a replica's standing, which the nodes cut short.  A setting appears whole or not
// at all, since the beginning of a path would accept more than the path.
func obstacleOf(build string, err error) string {
	loss, isLoss := errors.AsType[*lossError](err)
	if !isLoss {
		return err.Error()
	}
	for _, text := range []string{loss.Error(), loss.remedy()} {
		if (builds.Standing{Build: build, Obstacle: text}).Fits() {
			return text
		}
	}
	return fmt.Sprintf("it would drop stored values of %s, and its log has the setting of %s that accepts that",
		display.Count(len(loss.losses), "field"), builds.AcceptLoss)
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
		s.hasDropped = true
		s.logger.Warn("this build drops stored values, as "+builds.AcceptLoss+" allows", slog.String("field", loss.Path))
	}
	return nil
}

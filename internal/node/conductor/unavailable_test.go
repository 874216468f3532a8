package conductor

import (
	"errors"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
)

// WorkUnlessFirst is Work, which the member p refuses.
func (c *clerk) WorkUnlessFirst(millis int) (int64, error) {
	if c.host == "p" {
		return 0, core.Unavailable(errors.New("no database"))
	}
	c.Look(millis)
	return c.total.Add(1), nil
}

// In active mode the other members run the call, so one member's refusal must not pass for the object's.
func TestUnavailableIsOrdinaryException(t *testing.T) {
	inBothModes(t, "p q", func(w *shop) {
		err := w.call(time.Minute, "work_unless_first", 100*time.Millisecond)
		isFromOtherPrimary := err == nil && w.mode == ModePrimary
		if got := core.OutcomeOf(err); got != core.CallException && !isFromOtherPrimary {
			w.Errorf("the outcome is %v: %v", got, err)
		}
	})
}

package failover

import (
	"errors"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

func TestDeprecatedOutcomes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err  error
		want Outcome
		text string
	}{
		{nil, Executed, "executed"},
		{python.ValueError.New("raised"), Executed, "executed"},
		{&core.TransportError{}, NotExecuted, "not executed"},
		{&core.TransportError{Written: true}, Unknown, "unknown"},
		{&CallError{Outcome: NotExecuted}, NotExecuted, "not executed"},
		{errors.New("of another origin"), Unknown, "unknown"},
	} {
		if got := OutcomeOf(c.err); got != c.want || got.String() != c.text {
			t.Errorf("OutcomeOf(%#v) = %v, want %s", c.err, got, c.text)
		}
	}
}

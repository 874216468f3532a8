package failover

import (
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/protocol/errcode"
)

func TestExpiredKeyIsUnknownOutcome(t *testing.T) {
	for _, expired := range []error{errcode.ErrKeyExpired, python.PyroError.New("this call was answered before, and the answer is forgotten")} {
		if c := classify(expired); c.outcome != core.CallUnknown || c.retryable || c.fault {
			t.Errorf("%v: %+v", expired, c)
		}
		if got := core.OutcomeOf(expired); got != core.CallUnknown {
			t.Errorf("%v: outcome %v", expired, got)
		}
	}
}

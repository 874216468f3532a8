package protocol

import (
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

// Clients in the field rely on these numbers of core/PROTOCOL.md.
func TestCodesArePinned(t *testing.T) {
	refusal := func(c fsm.Code) error { return Refusal("t", fsm.Result{Code: c}) }
	for want, err := range map[int64]error{
		-3: Overloaded(), -2: BeyondEnd("t", 5, 1), 4: refusal(fsm.Forgotten), 7: refusal(fsm.ConditionFailed),
		10: refusal(fsm.FormatNeeded), 11: refusal(fsm.UnknownTopic), 12: refusal(fsm.UnknownCursor), 13: refusal(fsm.DiskFull),
	} {
		if got := python.ExceptionOf(err).Attributes["code"]; got != want {
			t.Errorf("%v: code %v, want %d", err, got, want)
		}
	}
	if CodeOtherCluster != -1 {
		t.Errorf("CodeOtherCluster is %d", CodeOtherCluster)
	}
	if got := errcode.Of(refusal(fsm.Forgotten)); got != errcode.KeyExpired {
		t.Errorf("an expired key has the code %q", got)
	}
}

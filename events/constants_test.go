package events

import (
	"testing"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
)

// This package spells out the policies and the kinds of problems, so that its documentation shows
// their values. They must be those of the broker.
func TestConstantsMatchProtocol(t *testing.T) {
	t.Parallel()
	for got, want := range map[Policy]protocol.Policy{DropOldest: protocol.DropOldest, DropNew: protocol.DropNew, Block: protocol.Block, Disconnect: protocol.Disconnect} {
		if string(got) != string(want) {
			t.Errorf("policy: got %q, want %q", got, want)
		}
	}
	kinds := [...]ProblemKind{ProblemLost, ProblemFull, ProblemUnreachable, ProblemDenied, ProblemOverdue, ProblemDeadLetter, ProblemUnreadable}
	if kinds != protocol.ProblemKinds {
		t.Errorf("kinds of problems: got %q, want %q", kinds, protocol.ProblemKinds)
	}
}

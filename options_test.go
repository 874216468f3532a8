package pyrocluster

import (
	"testing"

	"github.com/pyro-cluster/pyro-cluster/replica"
)

func TestAdjustCannotClearTheMode(t *testing.T) {
	opts := Options{Replicated: true, Adjust: func(o *replica.Options) { *o = replica.Options{Version: "1"} }}
	if all, err := opts.complete(&environment{}); err != nil || !all.Primary || !all.Atomic {
		t.Errorf("got Primary %v, Atomic %v, %v, want both", all.Primary, all.Atomic, err)
	}
}

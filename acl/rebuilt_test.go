package acl_test

import (
	"testing"

	"github.com/pyro-cluster/pyro-cluster/acl"
)

// A cluster that was set up anew may have other rules at the same revision.
func TestGuardNoticesOtherRulesAtSameRevision(t *testing.T) {
	t.Parallel()
	text := acl.Default
	g := acl.NewGuard(func() (string, uint64) { return text, 7 }, acl.GuardOptions{})
	before := g.Rules()
	text = "# nothing is allowed\n"
	if g.Rules() == before {
		t.Error("the old rules stay in force")
	}
}

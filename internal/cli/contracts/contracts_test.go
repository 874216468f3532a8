package contracts

import (
	"slices"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

func TestCompare(t *testing.T) {
	t.Parallel()
	a := core.Metadata{Methods: []string{"balance", "close", "deposit"}, Contracts: map[string]expose.Contract{"balance": expose.ReadOnly}}
	b := core.Metadata{Methods: []string{"balance", "deposit", "transfer"},
		Contracts: map[string]expose.Contract{"balance": expose.ReadOnly.Within(time.Second), "transfer": expose.Once}}
	want := []difference{{"balance", "read-only", "read-only, within 1s"}, {"close", "plain", ""}, {"transfer", "", "once"}}
	if got := compare(a, b); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := compare(a, a); len(got) != 0 {
		t.Errorf("the same: got %q", got)
	}
}

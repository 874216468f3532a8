package main

import (
	"slices"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

func TestCompareContracts(t *testing.T) {
	t.Parallel()
	a := core.Metadata{Methods: []string{"balance", "close", "deposit"}, Contracts: map[string]expose.Contract{"balance": expose.ReadOnly}}
	b := core.Metadata{Methods: []string{"balance", "deposit", "transfer"},
		Contracts: map[string]expose.Contract{"balance": expose.ReadOnly.Within(time.Second), "transfer": expose.Once}}
	want := []contractDifference{{"balance", "read-only", "read-only, within 1s"}, {"close", "plain", ""}, {"transfer", "", "once"}}
	if got := compareContracts(a, b); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := compareContracts(a, a); len(got) != 0 {
		t.Errorf("the same: got %q", got)
	}
}

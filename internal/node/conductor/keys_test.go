package conductor

import (
	"maps"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

func TestAnnounce(t *testing.T) {
	t.Parallel()
	d := Definition{Get: "get", Read: []string{"balance"}}
	offered := core.Metadata{
		Methods: []string{"get", "balance", "deposit", "limit", "log"}, Oneway: []string{"log"},
		Contracts: map[string]expose.Contract{"limit": expose.Idempotent.Within(time.Second)},
	}
	want := map[string]expose.Contract{"get": expose.Idempotent, "balance": expose.Idempotent, "limit": expose.Numbered.Within(time.Second), "deposit": expose.Numbered}
	if got := d.announce(offered).Contracts; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

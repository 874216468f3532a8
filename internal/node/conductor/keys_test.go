package conductor

import (
	"maps"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

// Clients must not be told to retry while a node may lead that ignores keys.
func TestAnnounce(t *testing.T) {
	t.Parallel()
	d := Definition{Get: "get", Read: []string{"balance"}}
	offered := core.Metadata{
		Methods: []string{"get", "balance", "deposit", "limit", "log"}, Oneway: []string{"log"},
		Contracts: map[string]expose.Contract{"limit": expose.Idempotent.Within(time.Second)},
	}
	for format, want := range map[uint8]map[string]expose.Contract{
		4: {"get": expose.Idempotent, "balance": expose.Idempotent, "limit": expose.Numbered.Within(time.Second), "deposit": expose.Numbered},
		3: {"get": expose.Idempotent, "balance": expose.Idempotent, "limit": expose.Idempotent.Within(time.Second)},
	} {
		if got := d.announce(offered, format).Contracts; !maps.Equal(got, want) {
			t.Errorf("format %d: got %v, want %v", format, got, want)
		}
	}
}

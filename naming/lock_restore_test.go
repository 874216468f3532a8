package naming

import (
	"slices"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// A lock with a lease of its own stays renewable in a restored state.  A shared lease does not: its
// owner may have taken or released locks since the backup.
func TestOwnLeaseSurvivesRestore(t *testing.T) {
	t.Parallel()
	store := newFakeStore()
	c := newClient(t, ClientOptions{}, startNode(t, store).address)
	shared, err := c.Grant(t.Context(), protocol.MaxTTL)
	if err != nil {
		t.Fatal(err)
	}
	for name, lease := range map[string]*Lease{"own": nil, "shared": shared} {
		if _, err := c.Lock(t.Context(), name, LockOptions{Lease: lease, TTL: protocol.MaxTTL}); err != nil {
			t.Fatal(err)
		}
	}
	var renewable []string
	for l := range store.State.View().ForNewCluster("new", 0).Leases() {
		if _, locks := l.Keeps(); l.Renewable() {
			renewable = append(renewable, locks...)
		}
	}
	if !slices.Equal(renewable, []string{"own"}) {
		t.Errorf("locks with renewable leases: got %q, want only own", renewable)
	}
}

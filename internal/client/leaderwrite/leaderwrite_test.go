package leaderwrite

import (
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
)

func TestPickLeader(t *testing.T) {
	t.Parallel()
	var c Client
	members := []failover.Member{{URI: python.URI{Host: "n1", Port: 9090}}, {URI: python.URI{Host: "N2", Port: 9090}}, {URI: python.URI{Host: "n2", Port: 9091}}}
	c.leader.Store(&address{"n2", 9090})
	for range 10 {
		if got := c.Pick(members); got != 1 {
			t.Fatalf("got %d, want 1, the leader", got)
		}
	}
	other := c.PickOr(func([]failover.Member) int { return 2 })
	if got := other(members); got != 1 {
		t.Errorf("got %d, want 1, the leader", got)
	}
	if got := other(members[:1]); got != 2 {
		t.Errorf("without the leader: got %d, want 2, as the other policy says", got)
	}
	if got := c.Pick(members[:1]); got != 0 {
		t.Errorf("without the leader: got %d, want 0", got)
	}
}

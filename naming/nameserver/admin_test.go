package nameserver

import (
	"testing"

	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
)

func TestNoLeader(t *testing.T) {
	t.Parallel()
	s := adminServant{&namingtest.Admin{NodeList: []NodeInfo{{ID: "1", Role: "voter"}}}}
	if got, err := s.leader(t.Context(), nil); got != nil || err != nil {
		t.Errorf("got %v, %v, want None", got, err)
	}
}

package naming

import "testing"

func TestNoLeader(t *testing.T) {
	t.Parallel()
	s := adminServant{&fakeAdmin{nodes: []NodeInfo{{ID: "1", Role: "voter"}}}}
	if got, err := s.leader(t.Context(), nil); got != nil || err != nil {
		t.Errorf("got %v, %v, want None", got, err)
	}
}

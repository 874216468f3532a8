package replica

import (
	"errors"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
)

func TestSnapshotOfNewerVersion(t *testing.T) {
	t.Parallel()
	if err := new(state).restore(varint.AppendUint(nil, stateFormat+1)); !errors.Is(err, versions.ErrNewer) {
		t.Errorf("got %v, want %v", err, versions.ErrNewer)
	}
}

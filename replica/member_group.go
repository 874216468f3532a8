package replica

import (
	"errors"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/memberstats"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// ErrReplaced means that another build has taken over from this replica.
var ErrReplaced = errors.New("replica: another build has taken over")

func newActive(s *state, c config, _ *naming.Client, _ string, _ *naming.ServeOptions) (engine, error) {
	return newMember(s, c), nil
}

func (m *member) yields() <-chan struct{} { return nil }

func (m *member) standing() builds.Standing { return builds.Standing{} }

func (m *member) describe() memberstats.Replica {
	return memberstats.Replica{Build: m.build, Mode: "active"}
}

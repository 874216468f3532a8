package replicate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/sidecar"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
)

// EnsureMember creates the object name from d if it does not exist, and returns nil if member, a
// server in d's group, is in sync.  It never redefines an object, because that would resume one that
// a restore has suspended.
func (p Program) EnsureMember(cmd *cobra.Command, name string, d conductor.Definition, member python.URI) error {
	var text string
	err := p.call(cmd, "status", &text, name)
	if errors.Is(err, ErrUnknownObject) {
		definition, _ := json.Marshal(d) // strings always encode
		err = p.call(cmd, "define", &text, name, string(definition))
	}
	if err != nil {
		return err
	}
	var s conductor.Status
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		return fmt.Errorf("status: %w", err)
	}
	if s.Group != d.Group {
		return fmt.Errorf("%s exists, and its members are not those of the group %s: end it, or choose another name", name, d.Group)
	}
	reason := s.Trouble
	for _, m := range s.Members {
		if m.URI == member.String() && !s.Starting && !s.Suspended {
			if m.InStep {
				return nil
			}
			reason = m.Trouble
		}
	}
	return fmt.Errorf("not in sync: %s", cmp.Or(reason, "waiting for the state"))
}

// Member returns a sidecar's handle on the named object.  uri is the sidecar's server.
func (p Program) Member(cmd *cobra.Command, name string, d conductor.Definition, uri python.URI) sidecar.Object {
	return member{p, cmd, name, d, uri}
}

type member struct {
	program    Program
	cmd        *cobra.Command
	name       string
	definition conductor.Definition
	uri        python.URI
}

func (m member) Ensure(seedSize int) error {
	m.definition.SeedSize = seedSize
	return m.program.EnsureMember(m.cmd, m.name, m.definition, m.uri)
}

func (m member) SeedSize() (size int, exists bool, err error) {
	var text string
	var s conductor.Status
	err = m.program.call(m.cmd, "status", &text, m.name)
	switch {
	case errors.Is(err, ErrUnknownObject):
		return 0, false, nil
	case err == nil:
		err = json.Unmarshal([]byte(text), &s)
	}
	return s.SeedSize, true, err
}

func (m member) State() (any, error) {
	s, err := m.program.state(m.cmd, m.name)
	if s == nil {
		return nil, err
	}
	return python.Marshal{}.ParseValue(s.State)
}

func (m member) Leave(ctx context.Context) error {
	// The command's own context has ended by now.
	return m.program.Ask(m.cmd, func(_ context.Context, nodes []string, proxy core.ProxyOptions) error {
		return m.program.callNodes(ctx, nodes, proxy, "leave", nil, m.name, m.uri.String())
	})
}

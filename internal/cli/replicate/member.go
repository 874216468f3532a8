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
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/sidecar"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Member returns a sidecar's handle on the named object.  uri is the sidecar's server, which is in d's group.
func Member(e *env.Env, cmd *cobra.Command, names *naming.Client, name string, d conductor.Definition, uri python.URI) sidecar.Object {
	return member{e, cmd, names, name, d, uri}
}

type member struct {
	env        *env.Env
	cmd        *cobra.Command
	names      *naming.Client // knows the present nodes, which may have replaced those of --ns
	name       string
	definition conductor.Definition
	uri        python.URI
}

// call calls a method of any of the present nodes.
func (m member) call(method string, out any, args ...any) error {
	return m.env.WithNodeProxy(m.cmd, func(ctx context.Context, proxy core.ProxyOptions) error {
		return callNodes(ctx, m.names.Addresses(), proxy, method, out, args...)
	})
}

// Ensure creates the object if it does not exist, and returns nil if the server is in sync.  It never
// redefines an object, because that would resume one that a restore has suspended.
func (m member) Ensure(seedSize int) error {
	name, d := m.name, m.definition
	d.SeedSize = seedSize
	var text string
	err := m.call("status", &text, name)
	if errors.Is(err, errUnknownObject) {
		definition, _ := json.Marshal(d) // strings always encode
		err = m.call("define", &text, name, string(definition))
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
	for _, other := range s.Members {
		if other.URI == m.uri.String() && !s.Starting && !s.Suspended {
			if other.InStep {
				return nil
			}
			reason = other.Trouble
		}
	}
	return fmt.Errorf("not in sync: %s", cmp.Or(reason, "waiting for the state"))
}

func (m member) SeedSize() (size int, exists bool, err error) {
	var text string
	var s conductor.Status
	err = m.call("status", &text, m.name)
	switch {
	case errors.Is(err, errUnknownObject):
		return 0, false, nil
	case err == nil:
		err = json.Unmarshal([]byte(text), &s)
	}
	return s.SeedSize, true, err
}

func (m member) State() (any, error) {
	var s *savedState
	if err := m.call("state", &s, m.name, inParts); err != nil || s == nil {
		return nil, err
	}
	s.warnIfStale(m.cmd)
	return python.Marshal{}.ParseValue(s.State)
}

func (m member) Leave(ctx context.Context) error {
	// The command's own context has ended by now.
	return m.env.WithNodeProxy(m.cmd, func(_ context.Context, proxy core.ProxyOptions) error {
		return callNodes(ctx, m.names.Addresses(), proxy, "leave", nil, m.name, m.uri.String())
	})
}

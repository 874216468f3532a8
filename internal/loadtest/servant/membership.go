package servant

import (
	"context"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// membership is a servant's registration in its group.  The zero value joins no group.
type membership struct {
	client        *naming.Client // nil if the servant joins no group
	group, member string
}

func newMembership(opts Options) (*membership, error) {
	if len(opts.Nodes) == 0 || opts.Group == "" {
		return &membership{}, nil
	}
	client, err := naming.NewClient(opts.Nodes, naming.ClientOptions{Proxy: opts.Names})
	if err != nil {
		return nil, err
	}
	return &membership{client: client, group: opts.Group, member: opts.Member}, nil
}

func (m *membership) join(ctx context.Context, uri python.URI) error {
	if m.client == nil {
		return nil
	}
	if _, err := m.client.Join(ctx, m.group, uri, naming.JoinOptions{Member: m.member}); err != nil {
		return fmt.Errorf("servant: join group %s: %w", m.group, err)
	}
	return nil
}

// leave removes the member by its URI, so that a successor with the same id at another address
// stays.
func (m *membership) leave(ctx context.Context, uri python.URI) error {
	if m.client == nil {
		return nil
	}
	if _, err := m.client.Leave(ctx, m.group, uri.String()); err != nil {
		return fmt.Errorf("servant: leave group %s: %w", m.group, err)
	}
	return nil
}

// forget undoes an interrupted join, which may have taken effect.  It gives up after a second:
// either there is no name server, or the name server will detect the dead member itself.
func (m *membership) forget(ctx context.Context, uri python.URI) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_ = m.leave(ctx, uri)
}

func (m *membership) close() error {
	if m.client == nil {
		return nil
	}
	return m.client.Close()
}

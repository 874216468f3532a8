package naming

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// A member can vanish while its lease lasts, when somebody removes or replaces the group.  So the
// client remembers the memberships attached to the leases of [Coordinator.Keep], checks them
// periodically, and joins again where one is missing.  A member whose id another server has taken
// over does not count as missing.

// memberKey names a member of a group.
type memberKey struct{ group, id string }

// membership is a membership attached to a lease of [Coordinator.Keep].
type membership struct {
	lease *Lease
	uri   string
	join  func(context.Context) error // restores the membership
}

// memberships holds the memberships that one client restores.  The zero value is ready.
type memberships struct {
	mu  sync.Mutex // guards the map
	all map[memberKey]membership
}

func (m *memberships) add(key memberKey, made membership) {
	if made.lease == nil || !made.lease.isKept {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.all == nil {
		m.all = map[memberKey]membership{}
	}
	m.all[key] = made
}

// forget drops memberships that the program itself has ended.
func (m *memberships) forget(ended func(memberKey, membership) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.all, ended)
}

func (m *memberships) of(l *Lease) map[memberKey]membership {
	m.mu.Lock()
	defer m.mu.Unlock()
	kept := maps.Clone(m.all)
	maps.DeleteFunc(kept, func(_ memberKey, made membership) bool { return made.lease != l })
	return kept
}

// addRegistered remembers the memberships that the tags of a registration have made.
func (m *memberships) addRegistered(c *Client, name string, uri python.URI, opts RegisterOptions) {
	groups, id := protocol.GroupsOf(opts.Tags), name
	if slices.Contains(groups, name) {
		id = uri.String()
	}
	opts.Safe = false // the name may still be there, and it is this server's
	for _, group := range groups {
		m.add(memberKey{group, id}, membership{opts.Lease, uri.String(), func(ctx context.Context) error {
			return c.Register(ctx, name, uri, opts)
		}})
	}
}

// rejoin restores the vanished memberships of a lease.  It records failures in the map failing, so
// that later calls do not log them again.
func (c *Client) rejoin(ctx context.Context, l *Lease, failing map[memberKey]bool) {
	kept := c.memberships.of(l)
	if len(kept) == 0 {
		return
	}
	var asked []any
	for key := range kept {
		asked = append(asked, []any{key.group, key.id})
	}
	var missing [][2]string
	if err := c.callPeriodic(ctx, "missing_members", &missing, asked); err != nil {
		// The failure also affects the lease, which reports it.
		c.opts.Logger.Debug("memberships were not checked", slog.Any("error", err))
		return
	}
	for _, pair := range missing {
		key := memberKey{pair[0], pair[1]}
		made, ok := c.memberships.of(l)[key]
		if !ok { // the program has left meanwhile
			continue
		}
		attrs := []any{slog.String("group", pair[0]), slog.String("member", pair[1])}
		switch err := made.join(ctx); {
		case err == nil:
			delete(failing, key)
			c.opts.Logger.Warn("a member had vanished from its group, and has joined again", attrs...)
		case ctx.Err() == nil && !errors.Is(err, ErrLeaseEnded) && !failing[key]:
			failing[key] = true
			c.opts.Logger.Warn("a member has vanished from its group, and cannot join again", append(attrs, slog.Any("error", err))...)
		}
	}
}

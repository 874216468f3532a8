package pyrocluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/client/onemember"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const membershipInterval = time.Second

// membership knows whether a server is ready, which it is while the nodes list it as alive.  That covers its own
// health check and theirs.  A standby is alive too, or a rolling update would wait for it for ever.
type membership struct {
	ns     *naming.Client
	group  string
	logger *slog.Logger
	reason atomic.Value // a string: why the server is not ready; empty if it is
}

func newMembership(ns *naming.Client, group string, logger *slog.Logger) *membership {
	m := &membership{ns: ns, group: group, logger: logger}
	m.reason.Store("starting")
	return m
}

// problem returns why the server is not ready, or nil.
func (m *membership) problem() error {
	if reason := m.reason.Load(); reason != "" {
		return fmt.Errorf("%s: %s", m.group, reason)
	}
	return nil
}

// follow waits until the server has joined, and then polls the nodes until ctx ends.  While none answers, the last
// result stays, since clients still reach the server.
func (m *membership) follow(ctx context.Context, joined <-chan python.URI) {
	defer m.reason.Store("stopping")
	var uri string
	select {
	case member := <-joined:
		uri = member.String()
	case <-ctx.Done():
		return
	}
	for {
		members, err := m.ns.Members(onemember.With(ctx, uri), m.group)
		switch {
		case err == nil, errors.Is(err, naming.ErrUnknownName):
			m.reason.Store(reasonOf(members, uri))
		case errors.Is(err, python.PermissionError):
			// The server works without that permission, and each further poll would be audited as a refusal.
			m.logger.Warn("/readyz says only that the server has joined, since it may not look up its group", slog.Any("error", err))
			m.reason.Store("")
			<-ctx.Done()
		}
		if !deadline.Sleep(ctx, membershipInterval) {
			return
		}
	}
}

// reasonOf returns why the member with this URI is not ready, or "".
func reasonOf(members []naming.MemberHealth, uri string) string {
	for _, member := range members {
		switch {
		case member.URI != uri:
		case member.Alive:
			return ""
		default:
			return "the nodes do not list it as alive: " + member.Reason
		}
	}
	return "the nodes do not list it as a member"
}

package replica

import (
	"context"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// useGroup connects a replica to its group at the name server.  It wraps opts.Ready to learn the
// replica's address.
func (p *primary) useGroup(ns *naming.Client, name string, opts *naming.ServeOptions) {
	ready := opts.Ready
	opts.Ready = func(uris map[string]python.URI) {
		p.uri.Store(new(uris[name]))
		if ready != nil {
			ready(uris)
		}
	}
	p.isChosen = func(ctx context.Context) (bool, error) {
		g, err := ns.Group(ctx, name)
		isOwn := func(m failover.Member) bool { return m.URI.String() == p.ownURI() && !m.Standby }
		return err == nil && slices.ContainsFunc(g.Members, isOwn), err
	}
	p.timeoutForHolder = func(ctx context.Context, holder string) time.Duration {
		members, err := ns.Members(ctx, name)
		if err != nil {
			return drainHeartbeatTimeout
		}
		return holderTimeout(members, p.ownURI(), holder)
	}
}

// ownURI returns this replica's URI, or "" until it has joined its group.
func (p *primary) ownURI() string {
	if uri := p.uri.Load(); uri != nil {
		return uri.String()
	}
	return ""
}

// holderTimeout returns how long to wait for the holder of the primary role to answer a request.
// holder is "" if the claim was purged.  Any other member may then be the holder.
//
// Stored data: the claims of early releases have no URI either.
func holderTimeout(members []naming.MemberHealth, own, holder string) time.Duration {
	if holder != "" && holder == own {
		return 0 // this process has replaced the holder at the same URI
	}
	candidates := slices.DeleteFunc(slices.Clone(members), func(m naming.MemberHealth) bool {
		return m.URI == own || (holder != "" && m.URI != holder)
	})
	isDead := func(m naming.MemberHealth) bool { return !m.Alive && !isOutOfService(m) }
	switch {
	case len(candidates) == 0:
		return unlistedTimeout
	case slices.ContainsFunc(candidates, isDead) && !slices.ContainsFunc(candidates, isOutOfService):
		return 0
	}
	return drainHeartbeatTimeout
}

// isOutOfService reports whether a member runs, although it is not listed as alive.
func isOutOfService(m naming.MemberHealth) bool {
	marked := fsm.Member{Health: fsm.Suspect, Reason: m.Reason}
	return marked.IsUnready() || marked.IsDrained()
}

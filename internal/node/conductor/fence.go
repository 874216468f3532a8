package conductor

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// fence checks the leader's lease for one object, so that a node does not call members while
// another node may lead.  Its methods are safe for concurrent use.
type fence struct {
	service *Service
	object  string
	until   func(context.Context) (time.Time, error) // returns the expiry of the lease; see [Cluster.Lead]
	known   atomic.Pointer[time.Time]                // expiry of the lease as last seen; nil at first
}

func newFence(s *Service, object string, until func(context.Context) (time.Time, error)) *fence {
	return &fence{service: s, object: object, until: until}
}

// holds reports whether the lease that was last seen is still valid.
func (f *fence) holds() bool {
	t := f.known.Load()
	return t != nil && time.Now().Before(*t)
}

// pass waits until this node holds the lease, which proves that no other node has led since its
// term began.  A deposed leader waits until ctx ends.
func (f *fence) pass(ctx context.Context) error {
	for !f.holds() {
		if t, err := f.until(ctx); err == nil {
			f.known.Store(&t)
			if f.holds() {
				return nil
			}
		}
		if !deadline.Sleep(ctx, pollInterval) {
			return context.Cause(ctx)
		}
	}
	return nil
}

// guard calls send under the lease.  If the node was paused meanwhile and has lost the lease, the
// member may have got a call too late: guard then writes a [recordReset] for the new leader.
func (f *fence) guard(ctx context.Context, member python.URI, send func() error) error {
	if err := f.pass(ctx); err != nil {
		return err
	}
	err := send()
	if !f.holds() && f.pass(ctx) != nil {
		f.service.late.Go(func() { f.reportLate(ctx, member) })
	}
	return err
}

// reportLate makes the current leader resync a member.
func (f *fence) reportLate(ctx context.Context, member python.URI) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaderTimeout)
	defer cancel()
	log := f.service.log.With("object", f.object, "member", member.String())
	log.Warn("conductor: this node stalled while it sent calls; resyncing the member")
	if _, err := f.service.append(ctx, f.object, append([]byte{byte(recordReset)}, member.String()...)); err != nil {
		log.Error("conductor: the member may have run a call too late", "error", err)
	}
}

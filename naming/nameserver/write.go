package nameserver

import (
	"cmp"
	"context"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
	"github.com/pyro-cluster/pyro-cluster/internal/client/leaderwrite"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// apply admits and commits a client's command.  Its error is a Pyro exception, ready to return to
// the client.
func (s *Server) apply(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	if err := s.admit(ctx, &c); err != nil {
		return fsm.Result{}, err
	}
	return s.commit(ctx, c)
}

// admit checks the size of a command and the caller's permissions, and records the caller in it.
func (s *Server) admit(ctx context.Context, c *fsm.Command) error {
	if n := size(c); n > protocol.MaxCommandBytes {
		return python.ValueError.New("%d bytes of names and tags: want at most %d", n, protocol.MaxCommandBytes)
	}
	if err := s.guard.permit(ctx, c); err != nil {
		return err
	}
	return identify(ctx, c)
}

// commit commits an admitted command, or one derived from it, and logs the change.
func (s *Server) commit(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	ctx, cancel := withStoreTimeout(ctx)
	defer cancel()
	r, err := s.store.Apply(ctx, c)
	if err != nil {
		return fsm.Result{}, unavailable(err)
	}
	switch r.Code {
	case fsm.Forgotten:
		return r, errcode.ErrKeyExpired
	case fsm.FormatNeeded:
		return r, errcode.UpgradeRequired.New("update all nodes%s", versions.EndHold)
	case fsm.LeaseEnded:
		return r, errcode.LeaseExpired.New("%s", c.Lease.ID)
	}
	if s.leader != nil && c.Session != "" { // only our clients send idempotency keys, and they follow the hint
		leaderwrite.TellLeader(ctx, s.leader())
	}
	s.changed(ctx, &c, &r)
	return r, nil
}

// size estimates the bytes that c takes in the log.
func size(c *fsm.Command) int {
	n := protocol.EntrySize(c.Name, c.URI, c.Tags) + len(c.Settings) + len(c.Member.ID) + len(c.Member.URI) + len(c.Member.Zone)
	for _, r := range c.Registrations {
		n += protocol.EntrySize(r.Name, r.URI, r.Tags)
	}
	for i := range c.Steps {
		n += size(&c.Steps[i])
	}
	for _, name := range c.Names {
		n += len(name) + 4
	}
	return n
}

const maxReasonBytes = 1024

// identify copies the caller's name, reason and idempotency key from the request into c.
func identify(ctx context.Context, c *fsm.Command) error {
	if !core.IsServed(ctx) {
		return nil
	}
	reason, _ := core.RequestAnnotation(ctx, protocol.ReasonAnnotation)
	c.Actor, c.Reason = cmp.Or(core.CallerName(ctx), c.Actor), cmp.Or(reason, c.Reason)
	if len(c.Reason) > maxReasonBytes {
		return python.ValueError.New("a reason of %d bytes: want at most %d", len(c.Reason), maxReasonBytes)
	}
	number, err := leaderwrite.Of(ctx)
	if err != nil {
		return err
	}
	c.Session, c.Sequence, c.Floor = number.Session, number.Sequence, number.Floor
	return nil
}

// withLease returns c with a lease attached, wrapped in a transaction if necessary.  An empty lease
// leaves c as it is.
func withLease(lease string, c fsm.Command) fsm.Command {
	switch {
	case lease == "":
		return c
	case c.Kind == fsm.KindTransact:
		c.Lease.ID = lease
		return c
	}
	return fsm.Command{Kind: fsm.KindTransact, Lease: fsm.Lease{ID: lease}, Steps: []fsm.Command{c}}
}

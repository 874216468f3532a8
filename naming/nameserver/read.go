package nameserver

import (
	"context"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// storeTimeout bounds the wait for the store, so that a client without a deadline gets an error and
// tries another node.  It is longer than an election.
const storeTimeout = 5 * time.Second

// withStoreTimeout returns a context that ends within storeTimeout.  Most of our clients send a
// shorter deadline, and then it is ctx itself.
func withStoreTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if d, ok := ctx.Deadline(); ok && time.Until(d) <= storeTimeout {
		return ctx, func() {}
	}
	return deadline.After(ctx, storeTimeout)
}

// view does a linearizable read.  Its error is a Pyro exception, ready to return to the client.
func (s *Server) view(ctx context.Context) (*fsm.View, error) {
	return s.viewBy(ctx, s.store.View)
}

// read is view at the consistency level that the client has chosen.
func (s *Server) read(ctx context.Context) (*fsm.View, error) { return s.viewBy(ctx, s.readStore) }

func (s *Server) viewBy(ctx context.Context, read func(context.Context) (*fsm.View, error)) (*fsm.View, error) {
	ctx, cancel := withStoreTimeout(ctx)
	defer cancel()
	v, err := read(ctx)
	if err != nil {
		e := unavailable(err)
		e.NotExecuted = true
		return nil, e
	}
	return v, nil
}

// readStore reads the store at the level in the request's annotation, or else at the node's
// default.
func (s *Server) readStore(ctx context.Context) (*fsm.View, error) {
	c := s.consistency
	if text, ok := core.RequestAnnotation(ctx, protocol.ConsistencyAnnotation); ok {
		var err error
		if c, err = protocol.ParseConsistency(text); err != nil {
			return nil, python.ValueError.New("%v", err)
		}
	}
	switch kind, age, revision := protocol.ReadOf(c); kind {
	case protocol.ReadLease:
		return s.store.LeaseView(ctx)
	case protocol.ReadAge:
		return s.store.RecentView(ctx, age)
	case protocol.ReadRevision:
		v, err := s.store.ViewAt(ctx, revision)
		if err == nil && v.Revision() < revision {
			return nil, python.NamingError.New("there is no revision %d yet: the latest is %d", revision, v.Revision())
		}
		return v, err
	}
	return s.store.View(ctx)
}

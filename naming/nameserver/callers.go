package nameserver

import (
	"context"
	"errors"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
)

// The name server forwards reports about the callers of services, for the cluster's status.

var nobodyListens = outcomes.Callers{
	Missed:   func(string, bool) {},
	Reported: func(context.Context, string, []byte) {},
	Denied:   func(context.Context, string) {},
}

// checkResolve is like checkLookup, for a lookup on which a call depends.  It also reports a denial
// as a failed call.
func (s *Server) checkResolve(ctx context.Context, name string) error {
	err := s.guard.checkLookup(ctx, name)
	if err != nil && errors.Is(err, python.PermissionError) && !s.mayServe(ctx, name) {
		s.callers.Denied(ctx, name)
	}
	return err
}

// mayServe reports whether the caller may register a name.  Such a caller is a server that polls its
// own group, and no call fails if its lookup is denied.
func (s *Server) mayServe(ctx context.Context, name string) bool {
	mayRegister, err := s.guard.Allowed(ctx, registerAction)
	return err == nil && mayRegister(name)
}

// hearClient forwards the report that a request for the members of a group may carry.
func (s *Server) hearClient(ctx context.Context, name string) {
	if info := core.CallInfoFrom(ctx); info != nil && info.Annotations[outcomes.Annotation] != nil {
		s.callers.Reported(ctx, name, info.Annotations[outcomes.Annotation])
	}
}

// hearOwnProxy is hearClient for a proxy in this process, such as one of the router or the gateway.
func (s *Server) hearOwnProxy(ctx context.Context, name string) {
	if report := outcomes.TakeReport(ctx); report != nil {
		s.callers.Reported(ctx, name, report)
	}
}

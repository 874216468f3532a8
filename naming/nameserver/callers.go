package nameserver

import (
	"context"
	"errors"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/nodehook"
	"github.com/pyro-cluster/pyro-cluster/internal/outcomes"
)

// The name server passes on what it hears of the callers of services, for the cluster's status.

func init() {
	nodehook.ReportCallers = func(server any, to nodehook.Callers) { server.(*Server).callers = to }
}

var nobodyListens = nodehook.Callers{
	Missed:   func(string, bool) {},
	Reported: func(context.Context, string, []byte) {},
	Denied:   func(context.Context, string) {},
}

// checkResolve is checkLookup for a request that a call waits for, so that a denial fails that call.
func (s *Server) checkResolve(ctx context.Context, name string) error {
	err := s.guard.checkLookup(ctx, name)
	if err != nil && errors.Is(err, python.PermissionError) && !s.mayServe(ctx, name) {
		s.callers.Denied(ctx, name)
	}
	return err
}

// mayServe reports whether the caller may register a name.  A server keeps looking for itself in its group,
// and does without if that is denied.  No call fails by that.
func (s *Server) mayServe(ctx context.Context, name string) bool {
	mayRegister, err := s.guard.Allowed(ctx, registerAction)
	return err == nil && mayRegister(name)
}

// hearClient passes on the report that a request for the members of a group may carry.
func (s *Server) hearClient(ctx context.Context, name string) {
	if info := core.CallInfoFrom(ctx); info != nil && info.Annotations[outcomes.Annotation] != nil {
		s.callers.Reported(ctx, name, info.Annotations[outcomes.Annotation])
	}
}

// hearOwnProxy does the same for a proxy in this process, such as one of the router or the gateway.
func (s *Server) hearOwnProxy(ctx context.Context, name string) {
	if report := outcomes.TakeReport(ctx); report != nil {
		s.callers.Reported(ctx, name, report)
	}
}

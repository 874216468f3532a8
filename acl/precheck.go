package acl

import (
	"context"
	"fmt"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// CheckAny returns nil if the caller of ctx may do at least one of the actions to at least one
// name.  It guards resources without a name, such as a lease.  The error is that of [Guard.Check]
// for the first action.
func (g *Guard) CheckAny(ctx context.Context, first Action, others ...Action) error {
	if g == nil {
		return nil
	}
	if err := g.ready(ctx); err != nil {
		return err
	}
	rules := g.Rules()
	if rules.open[first] && ctx.Value(callerKey{}) == nil {
		return nil
	}
	c, ok := CallerFrom(ctx)
	if !ok || rules.allowsSome(c, first, "*") || slices.ContainsFunc(others, func(do Action) bool { return rules.allowsSome(c, do, "*") }) {
		return nil
	}
	return g.Check(ctx, first, "*")
}

// checkConnect refuses a client of the router that may neither look up an object nor call any of
// its methods.  It runs before the name is resolved: the handshake reveals whether the object
// exists and what its methods are, and a failure reveals the addresses of its members.
func (g *Guard) checkConnect(ctx context.Context, c Caller, object string) error {
	rules := g.Rules()
	mayLookUp := !c.Stranger && rules.Decide(c, Lookup, object).Allowed
	if mayLookUp || rules.allowsSome(c, Call, object) {
		return nil
	}
	if err := g.CheckCall(ctx, object, "*"); err != nil {
		// A refused handshake carries only text.  This prefix tells clients not to retry.
		return fmt.Errorf("%v: %s", &auth.Denied{}, python.ExceptionOf(err).Text())
	}
	return nil
}

// checkBound authorizes a request to another object than the one that the client connected to.
func (g *Guard) checkBound(ctx context.Context, r *core.Forwarded) error {
	switch {
	case r.Object() != "Pyro.Daemon":
		return g.CheckCall(ctx, "*", "*")
	case r.IsQuestion(), slices.Contains([]string{"get_next_stream_item", "close_stream", "ping"}, r.Method()):
		return nil // part of a call that was authorized
	}
	return g.Check(ctx, Lookup, "*") // the other methods describe the member and all of its objects
}

// allowsSome reports whether an allow rule for the caller covers a name that matches pattern, and
// no deny rule cancels it entirely.  For Call the pattern is that of an object, with any method.
func (r *Rules) allowsSome(c Caller, do Action, pattern string) bool {
	if c.Stranger {
		return false
	}
	var allows, denies []permission
	for _, x := range r.rules {
		if x.isAbout(c) {
			allows, denies = append(allows, x.may...), append(denies, x.not...)
		}
	}
	return slices.ContainsFunc(allows, func(allow permission) bool {
		return allow.isAbout(do) && overlaps(allow.name, pattern) && !slices.ContainsFunc(denies, func(deny permission) bool {
			return deny.isAbout(do) && (Matches(deny.name, pattern) || Matches(deny.name, allow.name)) && Matches(deny.method, allow.method)
		})
	})
}

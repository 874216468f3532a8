package acl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topicrules"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Source supplies the rules of a [Guard]: their text, and a revision that grows with each change.
// An empty text means [Default].
type Source func() (text string, revision uint64)

// Guard enforces the ACL of a cluster.  The nil Guard allows everything.  It is safe for concurrent
// use.
type Guard struct {
	source Source
	opts   GuardOptions
	rules  atomic.Pointer[compiled]

	nodes   *naming.Client                // set by Follow
	clients atomic.Pointer[authenticator] // set by Authenticate

	intercepts atomic.Bool // set by Intercept

	mu    sync.Mutex // guards piped, and is held while the rules are reloaded
	piped map[*piped]struct{}
}

// GuardOptions configure a [Guard].  The zero value is useful.
type GuardOptions struct {
	// Judged is called for each denied action and each allowed Admin action, for an audit log.  It
	// runs synchronously in the call.
	Judged func(c Caller, do Action, name string, d Decision)
	// Ready returns an error while the source may have stale rules, as just after a restart.  All
	// actions then fail with that error.  It may block.  Nil means that the rules are always
	// current.
	Ready  func(ctx context.Context) error
	Logger *slog.Logger // nil discards
}

// compiled are rules with the revision of their text.
type compiled struct {
	*Rules
	revision uint64
	text     string // a cluster that was set up anew may have another text at the same revision
}

var defaultRules = func() *Rules {
	r, err := Parse(Default)
	if err != nil {
		panic(err) // Default is a constant
	}
	return r
}()

// NewGuard returns a guard that enforces the rules that source has at the time of each call.
func NewGuard(source Source, opts GuardOptions) *Guard {
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	return &Guard{source: source, opts: opts, piped: make(map[*piped]struct{})}
}

// Rules returns the rules that are in force.
func (g *Guard) Rules() *Rules {
	text, revision := g.source()
	if now := g.rules.Load(); now != nil && now.revision == revision && now.text == text {
		return now.Rules
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if now := g.rules.Load(); now != nil && now.revision == revision && now.text == text {
		return now.Rules // another call has parsed this revision meanwhile
	}
	next := &compiled{defaultRules, revision, text}
	if text != "" {
		rules, err := Parse(text)
		if err != nil { // a later release may have written the rules
			g.opts.Logger.Error("cannot read the ACL; all requests are denied", "error", err, "revision", revision)
			rules = &Rules{}
		}
		for _, warning := range rules.Warnings() {
			g.opts.Logger.Warn("a stored ACL rule may not match what was meant", "problem", warning, "revision", revision)
		}
		next.Rules = rules
	}
	g.rules.Store(next)
	return next.Rules
}

// Check returns nil if the caller of ctx may perform an action on a name; see [Rules.Decide].
// Otherwise the error is a python.PermissionError that names the caller and the action.  A ctx
// without a caller belongs to the program itself, which may do everything.
func (g *Guard) Check(ctx context.Context, do Action, name string) error {
	if g == nil {
		return nil
	}
	if err := g.ready(ctx); err != nil {
		return err
	}
	rules := g.Rules()
	if rules.open[do] && ctx.Value(callerKey{}) == nil {
		return nil
	}
	c, ok := CallerFrom(ctx)
	if !ok {
		return nil
	}
	d := Decision{}
	if !c.Stranger {
		d = rules.Decide(c, do, name)
		if d.Line == 0 && topicrules.IsUpkeep(ctx) {
			d = rules.decideUpkeep(c, name)
		}
	}
	if g.opts.Judged != nil && (!d.Allowed || do == Admin) {
		g.opts.Judged(c, do, name, d)
	}
	if d.Allowed {
		return nil
	}
	return refusal(c, do, name, d)
}

// ready returns an error if the caller of ctx has to wait until the rules are known.
func (g *Guard) ready(ctx context.Context) error {
	if g.opts.Ready == nil || (ctx.Value(callerKey{}) == nil && !core.IsServed(ctx)) { // the program itself
		return nil
	}
	return g.opts.Ready(ctx)
}

// Allowed returns a filter for the names on which the caller of ctx may perform an action.  It is
// for filtering lists, and writes nothing to the audit log.  The error is that of Check while the
// rules are not known yet.
func (g *Guard) Allowed(ctx context.Context, do Action) (func(name string) bool, error) {
	if g == nil {
		return func(string) bool { return true }, nil
	}
	if err := g.ready(ctx); err != nil {
		return nil, err
	}
	return func(name string) bool {
		rules := g.Rules()
		if rules.open[do] && ctx.Value(callerKey{}) == nil {
			return true
		}
		c, ok := CallerFrom(ctx)
		return !ok || (!c.Stranger && rules.Decide(c, do, name).Allowed)
	}, nil
}

func refusal(c Caller, do Action, name string, d Decision) error {
	what := do + ":" + name
	if do == Admin {
		what = "administer the cluster"
	}
	who := cmp.Or(c.Name, "a caller without a name")
	if c.Stranger {
		return python.PermissionError.New("%s may not %s: sign in first, or send a secret or a certificate", who, what)
	}
	return python.PermissionError.New("%s may not %s (%v)", who, what, d)
}

// CheckCall is Check for a method of an object, with the signature of gateway.Options.Authorize.
func (g *Guard) CheckCall(ctx context.Context, object, method string) error {
	return g.Check(ctx, Call, object+"."+method)
}

// Forward authorizes the calls that a daemon forwards.  It wraps next, a
// [core.DaemonOptions].Forward.
//
// The requests of a multiplexing client are relayed without being parsed, but only while that
// client may call everything.  Any other client sends one request at a time through the router.
func (g *Guard) Forward(next ForwardFunc) ForwardFunc {
	return func(ctx context.Context, v *core.Visitor) (core.Forwarder, error) {
		if err := g.ready(ctx); err != nil {
			return nil, err
		}
		c, _ := CallerFrom(ctx)
		p := &piped{visitor: v, caller: c}
		free := g.Rules().mayCallAll(c)
		if !free {
			if err := g.checkConnect(ctx, c, v.Object); err != nil {
				return nil, err
			}
			v.Inspect()
		}
		f, err := next(ctx, v)
		if err != nil {
			return nil, err
		}
		if free {
			g.mu.Lock()
			g.piped[p] = struct{}{}
			g.mu.Unlock()
			// Check again after registering.  If the rules changed in between, Changed has missed
			// this client, whose requests would then bypass the new rules.
			if !g.Rules().mayCallAll(c) {
				return nil, errors.Join(errors.New("the rules have changed: connect again"), (&guarded{f, g, p}).Close())
			}
		}
		return &guarded{f, g, p}, nil
	}
}

// mayCallAll reports whether a caller may call every method of every object.
func (r *Rules) mayCallAll(c Caller) bool {
	return !c.Stranger && (r.open[Call] || r.Decide(c, Call, "*.*").Allowed)
}

// ForwardFunc is the type of [core.DaemonOptions].Forward.
type ForwardFunc = func(ctx context.Context, v *core.Visitor) (core.Forwarder, error)

// piped is a client whose requests may be relayed without being parsed.
type piped struct {
	visitor *core.Visitor
	caller  Caller
}

// guarded forwards the permitted calls of one client.
type guarded struct {
	core.Forwarder
	guard *Guard
	piped *piped
}

// Forward implements core.Forwarder.
func (f *guarded) Forward(ctx context.Context, r *core.Forwarded) error {
	if f.guard.Rules().mayCallAll(f.piped.caller) {
		return f.Forwarder.Forward(ctx, r)
	}
	if err := r.Rewrite(); err != nil {
		return err
	}
	if r.IsBound() {
		return f.forwardBound(ctx, r)
	}
	methods := r.Methods()
	if len(methods) == 0 { // an attribute
		methods = []string{r.Method()}
	}
	for _, method := range methods {
		method = cmp.Or(method, "*") // a method that cannot be parsed may be any
		if err := f.guard.CheckCall(ctx, f.piped.visitor.Object, method); err != nil {
			return err
		}
	}
	return f.Forwarder.Forward(ctx, r)
}

// forwardBound forwards a request to an object other than the one that the client connected to:
// usually the daemon's own, for the items of a stream.
func (f *guarded) forwardBound(ctx context.Context, r *core.Forwarded) error {
	if err := f.guard.checkBound(ctx, r); err != nil {
		return err
	}
	return f.Forwarder.Forward(ctx, r)
}

// Close implements core.Forwarder.
func (f *guarded) Close() error {
	f.guard.mu.Lock()
	delete(f.guard.piped, f.piped)
	f.guard.mu.Unlock()
	return f.Forwarder.Close()
}

// Changed applies new rules to clients whose requests are relayed unparsed, by disconnecting those
// that may no longer call everything.  Call it after each change of the rules.
func (g *Guard) Changed() {
	rules := g.Rules()
	g.mu.Lock()
	defer g.mu.Unlock()
	for p := range g.piped {
		if !rules.mayCallAll(p.caller) {
			p.visitor.Disconnect()
		}
	}
}

// Explain reports whether the caller of ctx may perform an action, and the reason.
func (g *Guard) Explain(ctx context.Context, do Action, name string) (allowed bool, reason string) {
	c, ok := CallerFrom(ctx)
	if !ok || g == nil {
		return true, "no ACL is enforced"
	}
	if err := g.ready(ctx); err != nil {
		return false, err.Error()
	}
	d := g.Rules().Decide(c, do, name)
	who := "you are " + cmp.Or(c.Name, "without a name")
	if c.IsLocal() {
		who += ", on the node's own machine"
	}
	return d.Allowed, who + "; " + d.String()
}

// CheckRules returns nil if the caller of ctx may install text as the rules: it is valid, and the
// caller can still change the rules afterwards.  That prevents a lockout.
func (g *Guard) CheckRules(ctx context.Context, text string) error {
	if g == nil {
		return errors.New("nothing here applies rules")
	}
	rules := defaultRules
	if text != "" {
		var err error
		if rules, err = Parse(text); err != nil {
			return err
		}
		if err := rules.Check(); err != nil {
			return err
		}
	}
	c, ok := CallerFrom(ctx)
	if ok && !rules.Decide(c, Admin, "").Allowed {
		return fmt.Errorf("these rules would lock out %s, who sets them: add {who: %s, may: admin}, or set them as a user who keeps that permission",
			cmp.Or(c.Name, "the caller"), cmp.Or(c.Name, local))
	}
	return nil
}

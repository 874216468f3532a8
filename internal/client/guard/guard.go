// Package guard makes a server admit only the callers that the nodes would admit, and apply the
// cluster's call rules.  naming.Serve installs a [Guard], and package acl shares its [Verifier].
//
// The nodes evaluate the rules for the members of each object, and verify tokens, as they do for the
// servers of the Python package.  So a server never parses an ACL, which a later release may have written.
package guard

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// PollInterval is how often a server asks whether the rules have changed.
const PollInterval = time.Second

const maxPollInterval = 4 * time.Second

// Options configure a [Guard].
type Options struct {
	// Members has the methods and attributes of each object, by its id, which is its name in the rules.
	Members map[string][]string
	// TLS is the configuration with which the server listens, or nil.
	TLS *tls.Config
	// AlwaysIdentify verifies tokens even while everybody may call everything.
	AlwaysIdentify bool
	// RefusesStrangers is for a server that asks for a certificate, but does not require one.  A client without one
	// must have what the nodes require at its handshake, or it could list the methods and hold connections.
	RefusesStrangers bool
	// Validate is the program's own validator of handshakes, or nil.
	Validate Validator
	// Intercepts says that the objects have an interceptor, which may be a guard of package acl.
	Intercepts bool
	Logger     *slog.Logger
}

// Nodes are the requests that a guard makes.
type Nodes struct {
	CallRules    func(ctx context.Context, object string, members []string) (Answer, error)
	Authenticate func(ctx context.Context, token string, server python.URI) (Verdict, error)
	// AuthenticateLate is for a token that the server has kept since a handshake at which none was needed.
	AuthenticateLate func(ctx context.Context, token string, server python.URI) (Verdict, error)
}

// ErrNoClientCA says that the server would deny every direct call.
var ErrNoClientCA = errors.New("the nodes require a client certificate, and this server cannot ask its clients for one: " +
	"give ServeOptions.Daemon.TLS a CA (certs.Options.CA), or turn the guard off with ServeOptions.NoACL or PCLUSTER_SERVE_ACL=false")

// Guard is the guard of one daemon.
type Guard struct {
	opts     Options
	nodes    Nodes
	life     context.Context // ends when the guard stops
	self     func(id string) python.URI
	verifier Verifier
	policy   atomic.Pointer[policy]
	loggedAt atomic.Int64 // Unix time of the last denial in the log

	asksForCertificate func() bool
}

// New returns a guard, whose [Guard.ValidateHandshake] the daemon needs.  It allows everything until [Guard.Start].
func New(opts Options) *Guard {
	g := &Guard{opts: opts, asksForCertificate: sync.OnceValue(func() bool { return asksForCertificate(opts.TLS) })}
	g.policy.Store(&policy{isOpen: true})
	return g
}

// Start fetches the rules, and follows their changes until stop is called.  While no node answers, the
// last rules stay in force.  self returns the URI of an object, to which tokens are bound.
func (g *Guard) Start(ctx context.Context, self func(id string) python.URI, nodes Nodes) (stop func(), err error) {
	g.nodes, g.self, g.verifier.Ask = nodes, self, nodes.Authenticate
	err = g.refresh(ctx)
	if err == nil {
		err = g.Problem()
	}
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx)) // the calls of a drain are checked too
	g.life = ctx
	var loop sync.WaitGroup
	loop.Go(func() { g.follow(ctx) })
	return func() {
		cancel()
		loop.Wait()
	}, nil
}

// Problem returns why the server cannot admit the callers that the nodes admit, or nil.
func (g *Guard) Problem() error {
	if g.policy.Load().required.Certificate && !g.asksForCertificate() {
		return ErrNoClientCA
	}
	return nil
}

func (g *Guard) follow(ctx context.Context) {
	for pause := PollInterval; deadline.Sleep(ctx, pause); {
		began := time.Now()
		err := g.refresh(ctx)
		// Nodes that answer slowly may be overloaded, and a fleet's polls must not add to that.
		pause = min(max(PollInterval, 4*time.Since(began)), maxPollInterval)
		if wasOut := g.verifier.Outage.Swap(err != nil); err != nil && !wasOut && ctx.Err() == nil {
			level := slog.LevelWarn
			if g.policy.Load().isOpen {
				level = slog.LevelDebug
			}
			g.opts.Logger.Log(ctx, level, "cannot fetch the ACL from any node; the previous one stays in force", slog.Any("error", err))
		}
	}
}

// refresh fetches the rules of the objects, unless their version is still the same.
func (g *Guard) refresh(ctx context.Context) error {
	head, err := g.nodes.CallRules(ctx, "", []string{})
	if err != nil {
		return err
	}
	next := &policy{required: Credentials{head.Secret, head.Certificate}, version: head.Version, objects: map[string]*objectPolicy{}}
	if now := g.policy.Load(); now.version != "" && now.version == next.version && now.required == next.required {
		return nil
	}
	next.isOpen = next.required == Credentials{}
	for _, id := range slices.Sorted(maps.Keys(g.opts.Members)) {
		members := append(slices.Clone(g.opts.Members[id]), anyMember)
		answer, err := g.nodes.CallRules(ctx, id, members)
		if err != nil {
			return err
		}
		if answer.Version != head.Version {
			next.version = "" // The rules have changed meanwhile, or a node that lags has answered.
		}
		next.objects[id] = &objectPolicy{members, answer.Rules}
		next.isOpen = next.isOpen && next.objects[id].isOpen()
	}
	g.policy.Store(next)
	return nil
}

// asksForCertificate reports whether a server with this configuration verifies the certificates of clients.
func asksForCertificate(config *tls.Config) (asks bool) {
	if config == nil {
		return false
	}
	if config.GetConfigForClient != nil {
		// A callback that needs a real client has the benefit of the doubt.
		defer func() { asks = recover() != nil || asks }()
		chosen, err := config.GetConfigForClient(&tls.ClientHelloInfo{})
		if err != nil {
			return true
		}
		if chosen != nil {
			config = chosen
		}
	}
	return config.ClientAuth >= tls.VerifyClientCertIfGiven
}

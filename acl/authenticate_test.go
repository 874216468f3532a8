package acl_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/server"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

type till struct{}

func (till) Who(ctx context.Context) string { return core.CallInfoFrom(ctx).Principal }
func (till) Wipe()                          {}

func TestAuthenticate(t *testing.T) {
	const joe, owner = "joe:0123456789abcdef", "till:fedcba9876543210"
	ctx := t.Context()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	file := filepath.Join(t.TempDir(), "secrets")
	check(os.WriteFile(file, []byte(joe+"\n"+owner), 0o600))
	secrets, err := auth.SecretFile(file)
	check(err)
	nodes := servertest.Start(t, 1, func(_ int, cfg *server.Config) {
		cfg.Secret = secrets
		cfg.ACL = `rules: [{who: till, may: all}, {who: anyone, may: [lookup, "call:till.who"]}]`
	})
	as := func(secret string) *naming.Client {
		c, err := naming.NewClient(nodes.Addrs(), naming.ClientOptions{Proxy: core.ProxyOptions{Handshake: secret}})
		check(err)
		t.Cleanup(func() { c.Close() })
		return c
	}
	guard, err := acl.Follow(ctx, as(owner), acl.GuardOptions{})
	check(err)
	var d *core.Daemon
	validate, err := guard.Authenticate(ctx, func(id string) python.URI { return d.URI(id) })
	check(err)
	d, err = core.Listen("127.0.0.1:0", core.DaemonOptions{ValidateHandshake: validate})
	check(err)
	defer d.Close()
	uri, err := d.Register("till", till{}, expose.Options{Intercept: guard.Intercept("till")})
	check(err)
	go d.Serve(ctx)
	_, err = as(owner).Join(ctx, "till", uri, naming.JoinOptions{})
	check(err)

	connect := func(uri python.URI, opts core.ProxyOptions) *core.Proxy {
		p := core.NewProxy(uri, opts)
		t.Cleanup(func() { p.Close() })
		return p
	}
	wantJoe := func(p core.Caller) {
		t.Helper()
		var who string
		check(p.Call(ctx, "who", &who))
		if err := p.Call(ctx, "wipe", nil); who != "joe" || !errors.Is(err, python.PermissionError) {
			t.Errorf("the caller is %q, and wipe returned %v", who, err)
		}
	}
	group := failover.New("till", as(joe), failover.Options{})
	defer group.Close()
	wantJoe(group)
	routed, err := python.ParseURI("PYRO:till@" + nodes.Addrs()[0])
	check(err)
	wantJoe(connect(routed, core.ProxyOptions{Handshake: joe}))

	stranger := connect(uri, core.ProxyOptions{})
	check(stranger.Ping(ctx))
	if err := stranger.Call(ctx, "who", nil); !errors.Is(err, python.PermissionError) {
		t.Errorf("without a token: %v", err)
	}
	token := as(joe).ServerToken(uri)
	replay := core.ProxyOptions{ServerToken: func(python.URI) string { return token }}
	if err := connect(routed, replay).Ping(ctx); !errors.Is(err, core.ErrAccessDenied) {
		t.Errorf("a server's token at a node: %v", err)
	}

	// While the nodes answer, a resumption key does not stand in for a token that they cannot verify.
	for _, unverifiable := range []string{"", "v1 absent-node Rjoe token", "p1:\xff"} {
		wantJoe(connect(uri, core.ProxyOptions{ServerToken: as(joe).ServerToken}))
		key, _, _ := strings.Cut(token, " ")
		resumed := core.ProxyOptions{ServerToken: func(python.URI) string { return key + " " + unverifiable }}
		if connect(uri, resumed).Call(ctx, "who", nil) == nil {
			t.Errorf("a resumption key was admitted with the token %q", unverifiable)
		}
	}

	// A guard that intercepts nothing must not tell the nodes that it enforces the rules.
	idle, err := acl.Follow(ctx, as(owner), acl.GuardOptions{})
	check(err)
	var open *core.Daemon
	validate, err = idle.Authenticate(ctx, func(id string) python.URI { return open.URI(id) })
	check(err)
	open, err = core.Listen("127.0.0.1:0", core.DaemonOptions{ValidateHandshake: validate})
	check(err)
	defer open.Close()
	openURI, err := open.Register("open", till{}, expose.Options{})
	check(err)
	go open.Serve(ctx)
	_, err = as(owner).Join(ctx, "open", openURI, naming.JoinOptions{})
	check(err)
	// A server that cannot be reached has confirmed nothing, so it is named until it counts as dead.
	unreachable := openURI
	unreachable.Port = testport.Reserve(t)
	_, err = as(owner).Join(ctx, "open", unreachable, naming.JoinOptions{})
	check(err)
	unenforced, err := as(owner).Unenforced(ctx, "open")
	check(err)
	members, err := as(owner).Members(ctx, "open")
	check(err)
	for _, m := range members {
		if m.Alive && !slices.Contains(unenforced["open"], m.URI) {
			t.Errorf("the ACL is said not to be enforced by %v, want %v too", unenforced, m.URI)
		}
	}

	nodes.Nodes()[0].Kill()
	wantJoe(connect(uri, core.ProxyOptions{ServerToken: as(joe).ServerToken}))
	if connect(uri, core.ProxyOptions{ServerToken: as(joe + "x").ServerToken}).Ping(ctx) == nil {
		t.Error("a wrong secret was admitted in the outage")
	}
}

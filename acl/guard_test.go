package acl_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"go.uber.org/goleak"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// book has rules that change.
type book struct {
	text     atomic.Pointer[string]
	revision atomic.Uint64
}

func (b *book) set(text string) {
	b.text.Store(&text)
	b.revision.Add(1)
}

func (b *book) source() (string, uint64) { return *b.text.Load(), b.revision.Load() }

func newBook(text string) *book {
	b := &book{}
	b.set(text)
	return b
}

type bank struct{ ran atomic.Int32 }

func (b *bank) Deposit(amount int) int { return int(b.ran.Add(1)) * amount }
func (b *bank) Close()                 { b.ran.Add(100) }

func serve(t *testing.T, opts core.DaemonOptions, objects map[string]any) *core.Daemon {
	t.Helper()
	d, err := core.Listen("127.0.0.1:0", opts)
	if err != nil {
		t.Fatal(err)
	}
	for id, obj := range objects {
		if _, err := d.Register(id, obj, expose.Options{}); err != nil {
			t.Fatal(err)
		}
	}
	var served sync.WaitGroup
	served.Go(func() { d.Serve(context.Background()) })
	t.Cleanup(func() {
		d.Close()
		served.Wait()
	})
	return d
}

// serveGuarded returns a node that passes calls of "bank" and "vault" on to a server, and the
// server's objects.
func serveGuarded(t *testing.T, g *acl.Guard) (node *core.Daemon, open, vault *bank) {
	t.Helper()
	open, vault = &bank{}, &bank{}
	behind := serve(t, core.DaemonOptions{}, map[string]any{"bank": open, "vault": vault})
	secret, err := auth.Secret("joe:0123456789", "ann:0123456789")
	if err != nil {
		t.Fatal(err)
	}
	routers := map[string]*failover.Router{}
	for _, id := range []string{"bank", "vault"} {
		routers[id] = failover.NewRouter(failover.Static(behind.URI(id)), failover.Options{})
	}
	return serve(t, core.DaemonOptions{
		ValidateHandshake: auth.Require(secret),
		Forward: g.Forward(func(ctx context.Context, v *core.Visitor) (core.Forwarder, error) {
			return routers[v.Object].Forward(ctx, v)
		}),
	}, nil), open, vault
}

// clients are the kinds of proxies: one that makes many calls at once, and one as Python's are.
var clients = map[string]core.ProxyOptions{"Go": {}, "stock": {Serializer: "serpent", Plain: true}}

func dial(t *testing.T, uri python.URI, kind, secret string) *core.Proxy {
	opts := clients[kind]
	opts.Handshake = secret
	p := core.NewProxy(uri, opts)
	t.Cleanup(func() { p.Close() })
	return p
}

func TestForward(t *testing.T) {
	t.Parallel()
	for kind := range clients {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			rules := newBook("rules: [{who: joe, may: 'call:bank.deposit'}, {who: ann, may: call}]")
			var judged sync.Map
			g := acl.NewGuard(rules.source, acl.GuardOptions{Judged: func(c acl.Caller, do acl.Action, name string, d acl.Decision) {
				judged.Store(fmt.Sprint(c.Name, " ", do, " ", name), d.Allowed)
			}})
			node, open, vault := serveGuarded(t, g)
			joe, ann := dial(t, node.URI("bank"), kind, "joe:0123456789"), dial(t, node.URI("bank"), kind, "ann:0123456789")
			for _, tt := range []struct {
				who    *core.Proxy
				method string
				may    bool
			}{{joe, "deposit", true}, {joe, "close", false}, {ann, "close", true}, {joe, "deposit", true}} {
				var args []any
				if tt.method == "deposit" {
					args = []any{7}
				}
				before := open.ran.Load()
				err := tt.who.Call(t.Context(), tt.method, nil, args...)
				if errors.Is(err, python.PermissionError) == tt.may || tt.may && err != nil {
					t.Errorf("%s: got %v, want that it is allowed: %v", tt.method, err, tt.may)
				}
				if ran := open.ran.Load() > before; ran != tt.may {
					t.Errorf("%s: the method ran: %v, want %v", tt.method, ran, tt.may)
				}
			}
			if allowed, ok := judged.Load("joe call bank.close"); !ok || allowed.(bool) {
				t.Errorf("the refusal was not told: %v, %v", allowed, ok)
			}
			b := joe.Batch().Call("deposit", 1).Call("close")
			for _, err := range b.Do(t.Context()) {
				if !errors.Is(err, python.PermissionError) {
					t.Errorf("batch with a forbidden method: got %v", err)
				}
			}
			if n := vault.ran.Load(); n != 0 {
				t.Errorf("%d calls of another object", n)
			}

			// Who may do less from now on is stopped, also where nobody reads the requests.
			rules.set("rules: [{who: anyone, may: lookup}]")
			g.Changed()
			for name, p := range map[string]*core.Proxy{"joe": joe, "ann": ann} {
				err := p.Call(t.Context(), "deposit", nil, 1)
				if _, gone := errors.AsType[*core.TransportError](err); gone { // the connection was ended
					err = p.Call(t.Context(), "deposit", nil, 1)
				}
				if !errors.Is(err, python.PermissionError) {
					t.Errorf("%s after the change: got %v", name, err)
				}
			}
		})
	}
}

// A server that clients call directly asks the guard itself.
func TestIntercept(t *testing.T) {
	t.Parallel()
	g := acl.NewGuard(newBook("rules: [{who: joe, may: 'call:bank.deposit'}]").source, acl.GuardOptions{})
	secret, err := auth.Secret("joe:0123456789")
	if err != nil {
		t.Fatal(err)
	}
	d := serve(t, core.DaemonOptions{ValidateHandshake: auth.Require(secret)}, nil)
	b := &bank{}
	uri, err := d.Register("obj", b, expose.Options{Intercept: g.Intercept("bank")})
	if err != nil {
		t.Fatal(err)
	}
	for kind := range clients {
		p := dial(t, uri, kind, "joe:0123456789")
		if err := p.Call(t.Context(), "deposit", nil, 1); err != nil {
			t.Errorf("%s: %v", kind, err)
		}
		if err := p.Call(t.Context(), "close", nil); !errors.Is(err, python.PermissionError) || b.ran.Load() >= 100 {
			t.Errorf("%s: a forbidden method: got %v", kind, err)
		}
	}
}

// Programs of the node itself need no right, and strangers have none.
func TestCheck(t *testing.T) {
	t.Parallel()
	rules := newBook("")
	g := acl.NewGuard(rules.source, acl.GuardOptions{})
	with := func(c acl.Caller) context.Context { return acl.WithCaller(t.Context(), c) }
	for _, tt := range []struct {
		name string
		ctx  context.Context
		do   acl.Action
		want string // a part of the error
	}{
		{"itself", t.Context(), acl.Admin, ""},
		{"without a name", with(acl.Caller{}), acl.Lookup, ""},
		{"without a name", with(acl.Caller{}), acl.Admin, "a caller without a name may not administer the cluster (no rule allows it)"},
		{"local", with(acl.Caller{Local: true}), acl.Admin, ""},
		{"stranger", with(acl.Caller{Stranger: true}), acl.Lookup, "sign in first"},
	} {
		err := g.Check(tt.ctx, tt.do, "x")
		if (err != nil) != (tt.want != "") || err != nil && (!errors.Is(err, python.PermissionError) || !strings.Contains(err.Error(), tt.want)) {
			t.Errorf("%s, %s: got %v, want %q", tt.name, tt.do, err, tt.want)
		}
		if allowed, err := g.Allowed(tt.ctx, tt.do); err != nil || tt.do != acl.Admin && allowed("x") != (tt.want == "") {
			t.Errorf("%s, %s: Allowed differs from Check: %v", tt.name, tt.do, err)
		}
	}
	var none *acl.Guard
	if err := none.Check(with(acl.Caller{}), acl.Admin, ""); err != nil {
		t.Errorf("nil guard: %v", err)
	}
	if allowed, err := none.Allowed(with(acl.Caller{}), acl.Admin); err != nil || !allowed("") {
		t.Errorf("nil guard: %v, or it does not allow everything", err)
	}
	rules.set("written by a later version")
	if err := g.Check(with(acl.Caller{Name: "joe", Local: true}), acl.Lookup, "x"); err == nil {
		t.Error("rules that cannot be read allow something")
	}
}

func TestCheckRules(t *testing.T) {
	t.Parallel()
	g := acl.NewGuard(newBook("").source, acl.GuardOptions{})
	ctx := acl.WithCaller(t.Context(), acl.Caller{Name: "joe", Local: true})
	for text, want := range map[string]string{
		"":                                "", // the default, in which programs of this machine may administer
		"rules: [{who: joe, may: admin}]": "",
		"rules: [{who: ann, may: all}]":   "would lock out joe, who sets them: add {who: joe, may: admin}",
		"rules: [{who: joe, may: all}, {who: anyone, may not: admin}]": "would lock out joe",
		"rules: joe": "line 1",
	} {
		if err := g.CheckRules(ctx, text); (err != nil) != (want != "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func BenchmarkCheck(b *testing.B) {
	ctx := acl.WithCaller(b.Context(), acl.Caller{Name: "joe"})
	for name, tt := range map[string]struct {
		rules string
		ctx   context.Context
	}{"default": {"", b.Context()}, "rules": {"rules: [{who: ann, may: all}, {who: 'jo*', may: ['lookup:a.*', 'lookup:prices.*']}]", ctx}} {
		b.Run(name, func(b *testing.B) {
			g := acl.NewGuard(newBook(tt.rules).source, acl.GuardOptions{})
			for b.Loop() {
				if err := g.Check(tt.ctx, acl.Lookup, "prices.eur"); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// While the rules are not known, callers may do nothing, and the program itself everything.
func TestReady(t *testing.T) {
	t.Parallel()
	starting := errors.New("starting")
	g := acl.NewGuard(newBook("").source, acl.GuardOptions{Ready: func(context.Context) error { return starting }})
	joe := acl.WithCaller(t.Context(), acl.Caller{Name: "joe"})
	if err := g.Check(joe, acl.Lookup, "x"); err != starting {
		t.Errorf("joe: got %v", err)
	}
	if _, err := g.Allowed(joe, acl.Lookup); err != starting {
		t.Errorf("what joe may look up: got %v", err)
	}
	if err := g.Check(t.Context(), acl.Lookup, "x"); err != nil {
		t.Errorf("the program: got %v", err)
	}
	node, open, _ := serveGuarded(t, g)
	if err := dial(t, node.URI("bank"), "stock", "ann:0123456789").Call(t.Context(), "deposit", nil, 1); err == nil || open.ran.Load() > 0 {
		t.Errorf("a call that is passed on: got %v", err)
	}
}

type nobody struct{ core.Forwarder }

func (nobody) Close() error { return nil }

// A client that is being connected while the rules change does not keep what it was allowed.
func TestRulesChangeDuringConnect(t *testing.T) {
	t.Parallel()
	rules := newBook("")
	g := acl.NewGuard(rules.source, acl.GuardOptions{})
	forward := g.Forward(func(context.Context, *core.Visitor) (core.Forwarder, error) {
		rules.set("rules: [{who: ann, may: all}]")
		g.Changed()
		return nobody{}, nil
	})
	if f, err := forward(acl.WithCaller(t.Context(), acl.Caller{Name: "joe"}), &core.Visitor{Object: "bank"}); err == nil {
		t.Errorf("got %v, want an error", f)
	}
}

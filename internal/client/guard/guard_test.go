package guard_test

import (
	"context"
	"crypto/tls"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testcert"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/server"
)

func TestServeAppliesTheRules(t *testing.T) {
	t.Parallel()
	c := startCluster(t, true, rules)
	intercepted := new(atomic.Int32)
	object := new(bank)
	uri := c.serve("bank", object, naming.ServeOptions{Object: expose.Options{
		Serial: true, Readable: []string{"rate"}, Writable: []string{"rate"}, Oneway: []string{"wipe"},
		Intercept: func(ctx context.Context, _ string, run func(context.Context) error) error {
			intercepted.Add(1)
			return run(ctx)
		},
	}})
	plain := c.serve("bank", object, naming.ServeOptions{})
	for _, uri := range []python.URI{uri, plain} {
		for _, serializer := range []string{"", "serpent"} {
			wantDenied(t, c.connect(uri, core.ProxyOptions{Serializer: serializer}), "who", "requires a secret")
			direct := c.connect(uri, core.ProxyOptions{Serializer: serializer, ServerToken: c.client(joe).ServerToken})
			wantCaller(t, direct, "joe")
			wantDenied(t, direct, "freeze", "joe may not call:bank.freeze (no rule allows it)")
		}
	}
	wantCaller(t, c.connect(c.routed("bank"), core.ProxyOptions{Handshake: joe}), "joe")

	before := intercepted.Load()
	direct := c.connect(uri, core.ProxyOptions{ServerToken: c.client(joe).ServerToken})
	_ = direct.Call(t.Context(), "wipe", nil) // The caller of a one-way method learns nothing.
	errs := []error{direct.Attr(t.Context(), "rate", nil), direct.SetAttr(t.Context(), "rate", 1)}
	for _, err := range direct.Batch().Call("who").Call("freeze").Do(t.Context()) {
		errs = append(errs, err)
	}
	for i, err := range errs {
		if !errors.Is(err, python.PermissionError) {
			t.Errorf("request %d: got %v", i, err)
		}
	}
	if object.changes.Load() != 0 || intercepted.Load() != before {
		t.Errorf("denied calls have made %d changes, and reached the interceptor %d times", object.changes.Load(), intercepted.Load()-before)
	}
	if unenforced, err := c.client(ann).Unenforced(t.Context(), "bank"); err != nil || len(unenforced) > 0 {
		t.Errorf("the status doubts %v, %v", unenforced, err)
	}

	c.setRules(`rules: [{who: [ann, bank], may: all}, {who: joe, may: "call:bank.*", may not: "call:bank.who"}]`)
	await(t, func() error { return direct.Call(t.Context(), "freeze", nil) })
	wantDenied(t, direct, "who", "may not call:bank.who")
}

func TestStrangerMakesNoInstance(t *testing.T) {
	t.Parallel()
	c := startCluster(t, true, rules)
	made := new(atomic.Int32)
	uri := c.serve("bank", &expose.Factory{Like: new(bank), New: func(context.Context) (any, error) {
		made.Add(1)
		return new(bank), nil
	}}, naming.ServeOptions{})
	wantDenied(t, c.connect(uri, core.ProxyOptions{}), "who", "requires a secret")
	if made.Load() != 0 {
		t.Errorf("%d instances were made", made.Load())
	}
	wantCaller(t, c.connect(uri, core.ProxyOptions{ServerToken: c.client(joe).ServerToken}), "joe")
}

func TestOpenClusterNeedsNoNodeUntilItIsClosed(t *testing.T) {
	t.Parallel()
	c := startCluster(t, false, "")
	uri := c.serve("bank", new(bank), naming.ServeOptions{})
	var answer any
	badVoucher := c.connect(uri, core.ProxyOptions{
		ServerToken:       func(python.URI) string { return strings.Repeat("0", 64) + " v1 absent-node Rjoe token" },
		ValidateHandshake: func(a any) error { answer = a; return nil },
	})
	wantCaller(t, badVoucher, "")
	if answer != "hello" {
		t.Errorf("the answer to the handshake is %v", answer)
	}
	routed := c.connect(c.routed("bank"), core.ProxyOptions{})
	wantCaller(t, routed, "")

	c.nodes.Nodes()[0].Kill()
	wantCaller(t, c.connect(uri, core.ProxyOptions{ServerToken: c.client(joe).ServerToken}), "")
	c.nodes.Nodes()[0].Restart()

	await(t, func() error { return routed.Call(t.Context(), "who", nil) })
	c.setRules(`rules: [{who: local, may: all, may not: "call:bank.freeze"}]`)
	awaitDenial(t, c.connect(uri, core.ProxyOptions{}), "freeze")
	wantCaller(t, routed, "")
	for range 2 {
		if badVoucher.Call(t.Context(), "who", nil) == nil {
			t.Error("a token that was never verified still admits its client")
		}
	}
}

func TestServeOptsOut(t *testing.T) {
	c := startCluster(t, true, rules)
	byOption := c.serve("bank", new(bank), naming.ServeOptions{NoACL: true})
	t.Setenv("PCLUSTER_SERVE_ACL", "false")
	byVariable := c.serve("bank", new(bank), naming.ServeOptions{})
	for _, uri := range []python.URI{byOption, byVariable} {
		wantCaller(t, c.connect(uri, core.ProxyOptions{}), "")
	}
	if unenforced, err := c.client(ann).Unenforced(t.Context(), "bank"); err != nil || len(unenforced["bank"]) != 2 {
		t.Errorf("the status doubts %v, %v", unenforced, err)
	}
	t.Setenv("PCLUSTER_SERVE_ACL", "flase")
	if _, err := c.tryServe("bank", new(bank), naming.ServeOptions{}); err == nil || !strings.Contains(err.Error(), "PCLUSTER_SERVE_ACL") {
		t.Errorf("a misspelt value: %v", err)
	}
}

func TestOwnValidatorNamesTheCaller(t *testing.T) {
	t.Parallel()
	validate := func(ctx context.Context, handshake any) (any, error) {
		if dict, _ := handshake.(map[string]any); handshake != "open sesame" && dict["password"] != "open sesame" {
			return nil, errors.New("wrong password")
		}
		core.SetPrincipal(ctx, "joe")
		core.SetConnValue(ctx, "session")
		return "welcome", nil
	}
	for _, isClosed := range []bool{false, true} {
		c := startCluster(t, isClosed, map[bool]string{true: rules}[isClosed])
		uri := c.serve("bank", new(bank), naming.ServeOptions{Daemon: core.DaemonOptions{ValidateHandshake: validate}})
		var answer, value any
		opts := core.ProxyOptions{ServerToken: c.client(ann).ServerToken, ValidateHandshake: func(a any) error { answer = a; return nil }}
		if c.connect(uri, opts).Ping(t.Context()) == nil {
			t.Error("the validator was not asked")
		}
		opts.Handshake = "open sesame"
		p := c.connect(uri, opts)
		wantCaller(t, p, "joe")
		if answer != "welcome" {
			t.Errorf("the answer to the handshake is %v", answer)
		}
		if !isClosed {
			if err := p.Call(t.Context(), "value", &value); err != nil || value != "session" {
				t.Errorf("the connection's value is %v, %v", value, err)
			}
			continue
		}
		wantDenied(t, p, "freeze", "joe may not")
		routed := c.connect(c.routed("bank"), core.ProxyOptions{Handshake: map[string]any{"secret": ann, "password": "open sesame"}})
		check(t, routed.Call(t.Context(), "freeze", nil)) // The node has named ann.
		wantDenied(t, c.connect(uri, core.ProxyOptions{Handshake: "open sesame"}), "who", "requires a secret")
	}
}

func TestOwnGuardKeepsWorking(t *testing.T) {
	t.Parallel()
	c := startCluster(t, true, rules)
	for _, intercepts := range []bool{true, false} {
		own, err := acl.Follow(t.Context(), c.client(owner), acl.GuardOptions{})
		check(t, err)
		var self atomic.Pointer[python.URI]
		var opts naming.ServeOptions
		opts.Daemon.ValidateHandshake, err = own.Authenticate(t.Context(), func(string) python.URI { return *self.Load() })
		check(t, err)
		name := "bank"
		if intercepts {
			name, opts.Object.Intercept = "bank-eu", own.Intercept("bank")
		}
		self.Store(new(python.URI)) // for the health checks that come first
		uri := c.serve(name, new(bank), opts)
		self.Store(&uri)
		p := c.connect(uri, core.ProxyOptions{ServerToken: c.client(joe).ServerToken}) // A token is valid once.
		wantCaller(t, p, "joe")
		wantDenied(t, p, "freeze", "joe may not call:bank.freeze")
		wantDenied(t, c.connect(uri, core.ProxyOptions{}), "who", "may not call:bank.who")
	}
}

func TestServerMustAskForCertificates(t *testing.T) {
	t.Parallel()
	ca := testcert.New(t, "ca")
	open := func(name, caFile string) *certs.Files {
		cert, key := ca.Issue(t, name, "127.0.0.1", "localhost")
		files, err := certs.Open(certs.Options{Cert: cert, Key: key, CA: caFile})
		check(t, err)
		return files
	}
	node, mutual, oneSided := open("node", ca.File), open("bank", ca.File), open("bank2", "")
	isRequired := new(atomic.Bool)
	c := startCluster(t, false, "", func(cfg *server.Config) {
		cfg.DialTLS = node.Config
		cfg.TLS = func() *tls.Config {
			config := node.Config().Clone()
			if !isRequired.Load() {
				config.ClientAuth = tls.VerifyClientCertIfGiven
			}
			return config
		}
	})
	c.proxy.TLSSource = mutual.Config
	isReady := func() bool {
		members, err := c.client("").Members(t.Context(), "bank")
		return err == nil && len(members) == 1 && members[0].Alive
	}
	c.serve("bank", new(bank), naming.ServeOptions{Daemon: core.DaemonOptions{TLS: oneSided.Server()}})
	for _, requires := range []bool{false, true, false, true} {
		isRequired.Store(requires)
		c.nodes.Nodes()[0].Restart()
		await(t, func() error { return map[bool]error{true: errors.New("the wrong readiness")}[isReady() == requires] })
	}

	for _, config := range []*tls.Config{nil, oneSided.Server()} {
		_, err := c.tryServe("till", new(bank), naming.ServeOptions{Daemon: core.DaemonOptions{TLS: config}})
		if err == nil || !strings.Contains(err.Error(), "require a client certificate") || !strings.Contains(err.Error(), "NoACL") {
			t.Errorf("got %v", err)
		}
	}
	c.serve("till", new(bank), naming.ServeOptions{NoACL: true})
	// For a routed call a validator sees the node's certificate.  The rules still apply to the user.
	c.setRules(`rules: [{who: bank, may: all}]`)
	c.serve("named", new(bank), naming.ServeOptions{Daemon: core.DaemonOptions{TLS: mutual.Server(), ValidateHandshake: auth.Require(auth.Named)}})
	check(t, c.connect(c.routed("named"), c.proxy).Call(t.Context(), "who", nil))
	wantCaller(t, c.connect(c.serve("shop", new(bank), naming.ServeOptions{Daemon: core.DaemonOptions{TLS: mutual.Server()}}), c.proxy), "bank")
}

func TestRevocationEndsAStream(t *testing.T) {
	t.Parallel()
	c := startCluster(t, true, `rules: [{who: [ann, bank, joe], may: all}]`)
	p := c.connect(c.serve("bank", new(bank), naming.ServeOptions{}), core.ProxyOptions{ServerToken: c.client(joe).ServerToken})
	var items *core.Stream
	check(t, p.Call(t.Context(), "items", &items))
	var item int
	check(t, items.Next(t.Context(), &item))

	c.setRules(rules)
	awaitDenial(t, p, "freeze")
	if err := items.Next(t.Context(), &item); !errors.Is(err, python.PermissionError) {
		t.Errorf("got the item %d, %v", item, err)
	}
}

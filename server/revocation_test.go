package server

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/client/servertoken"
	"github.com/pyro-cluster/pyro-cluster/internal/node/authn"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// onlyConnection returns a proxy that cannot connect twice, so its calls fail once its connection has ended.
func onlyConnection(t *testing.T, n *Node, object string, opts core.ProxyOptions) *core.Proxy {
	var once sync.Once
	opts.Dial = func(ctx context.Context, network, address string) (conn net.Conn, err error) {
		err = errors.New("the connection has ended")
		once.Do(func() { conn, err = new(net.Dialer).DialContext(ctx, network, address) })
		return conn, err
	}
	uri := n.URI()
	uri.Object = object
	p := core.NewProxy(uri, opts)
	t.Cleanup(func() { p.Close() })
	return p
}

func TestRemovedSecretLosesItsConnections(t *testing.T) {
	t.Parallel()
	const removed, kept = "joe:old-0123456789abcdef", "joe:new-0123456789abcdef"
	file := filepath.Join(t.TempDir(), "secrets")
	writeFile(t, file, removed+"\n"+kept)
	secrets, err := auth.SecretFile(file)
	check(t, err)
	local, err := auth.From("127.0.0.0/8", "::1") // a check that needs the connection
	check(t, err)
	cfg := single(t)
	cfg.Secret = auth.All(local, secrets)
	n := startNode(t, cfg)

	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{})
	check(t, err)
	serveUntilEnd(t, d)
	isHanging := make(chan struct{})
	uri, err := d.Register("object", &expose.Servant{Class: "Object", Methods: []expose.Method{
		{Name: "ping", Func: func(context.Context, []any) (any, error) { return nil, nil }},
		{Name: "hang", Func: func(ctx context.Context, _ []any) (any, error) {
			close(isHanging)
			<-ctx.Done()
			return nil, nil
		}},
	}}, expose.Options{})
	check(t, err)
	check(t, clientOf(t, n, core.ProxyOptions{Handshake: kept}).Register(t.Context(), "routed", uri, naming.RegisterOptions{}))

	connect := func(secret string) map[string]*core.Proxy {
		all := map[string]*core.Proxy{
			"secret":       onlyConnection(t, n, naming.ObjectID, core.ProxyOptions{Handshake: secret}),
			"token":        onlyConnection(t, n, naming.ObjectID, core.ProxyOptions{Handshake: tokenOf(t, secret)}),
			"routed":       onlyConnection(t, n, "routed", core.ProxyOptions{Handshake: secret}),
			"routed plain": onlyConnection(t, n, "routed", core.ProxyOptions{Handshake: secret, Plain: true}),
			"server token": onlyConnection(t, n, "routed", core.ProxyOptions{ServerToken: servertoken.FromSecret(secret)}),
		}
		for kind, p := range all {
			if err := p.Call(t.Context(), "ping", nil); err != nil {
				t.Fatalf("%s: %v", kind, err)
			}
		}
		return all
	}
	ofRemoved, ofKept := connect(removed), connect(kept)
	busy := onlyConnection(t, n, "routed", core.ProxyOptions{Handshake: removed})
	cutOff := make(chan error, 1)
	go func() { cutOff <- busy.Call(t.Context(), "hang", nil) }()
	wait(t, isHanging, "the long call")

	writeFile(t, file, kept)
	if err := wait(t, cutOff, "the end of the long call"); err == nil {
		t.Error("the long call has succeeded")
	}
	for kind, p := range ofRemoved {
		if err := p.Call(t.Context(), "ping", nil); err == nil {
			t.Errorf("%s: the connection outlives its secret", kind)
		}
	}
	for kind, p := range ofKept {
		if err := p.Call(t.Context(), "ping", nil); err != nil {
			t.Errorf("%s of a valid secret: %v", kind, err)
		}
	}
}

// A file lacks some of its lines while it is being rewritten.
func TestOneFailedRecheckEndsNoConnection(t *testing.T) {
	t.Parallel()
	verdicts := make(chan error)
	cfg := single(t)
	cfg.Secret = func(ctx context.Context, _ any) error {
		select {
		case err := <-verdicts:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	p := onlyConnection(t, startNode(t, cfg), naming.ObjectID, core.ProxyOptions{Handshake: "joe:secret"})
	go func() { verdicts <- nil }()
	check(t, p.Call(t.Context(), "ping", nil))
	for _, verdict := range []error{errors.New("wrong secret"), nil, nil} {
		select {
		case verdicts <- verdict:
		case <-time.After(10 * authn.RecheckInterval):
			t.Fatal("the node no longer checks the connection")
		}
	}
	check(t, p.Call(t.Context(), "ping", nil))
}

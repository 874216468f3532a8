package acl_test

import (
	"context"
	"errors"
	"net"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// The router connects only clients with some permission for the object.
func TestConnect(t *testing.T) {
	t.Parallel()
	rules := newBook("")
	node, _, _ := serveGuarded(t, acl.NewGuard(rules.source, acl.GuardOptions{}))
	for rule, want := range map[string]bool{
		"may: 'call:bank.deposit'":                       true,
		"may: 'call:b*.*', may not: 'call:bank.close'":   true,
		"may: 'lookup:bank'":                             true,
		"may: [publish, 'call:vault.*', 'lookup:bank2']": false,
		"may: call, may not: 'call:bank.*'":              false,
		"may: 'call:bank.close', may not: 'call:*.c*'":   false,
		"may: all, may not: ['lookup:b*', 'call:b*.*']":  false,
	} {
		rules.set("rules: [{who: joe, " + rule + "}]")
		for kind := range clients {
			_, err := dial(t, node.URI("bank"), kind, "joe:0123456789").Metadata(t.Context())
			if (err == nil) != want || err != nil && !errors.Is(err, core.ErrNotAdmitted) {
				t.Errorf("%s, %s client: got %v, want a connection: %v", rule, kind, err, want)
			}
		}
	}
}

func TestCheckAny(t *testing.T) {
	t.Parallel()
	joe := acl.WithCaller(t.Context(), acl.Caller{Name: "joe"})
	for rule, want := range map[string]bool{
		"may: 'register:joe.*'":               true,
		"may: 'lock:x'":                       true,
		"may: all, may not: 'register:bank'":  true,
		"may: [lookup, call]":                 false,
		"may: 'lock:a.*', may not: 'lock:a*'": false,
		"may: all, may not: [register, lock]": false,
	} {
		g := acl.NewGuard(newBook("rules: [{who: joe, "+rule+"}]").source, acl.GuardOptions{})
		if err := g.CheckAny(joe, acl.Register, acl.Lock); (err == nil) != want || err != nil && !errors.Is(err, python.PermissionError) {
			t.Errorf("%s: got %v, want it allowed: %v", rule, err, want)
		}
	}
}

// A permission for one object does not reveal what else its server has.
func TestMembersDaemon(t *testing.T) {
	t.Parallel()
	rules := newBook("rules: [{who: joe, may: 'call:bank.deposit'}, {who: ann, may: [lookup, 'call:bank.deposit']}]")
	node, _, _ := serveGuarded(t, acl.NewGuard(rules.source, acl.GuardOptions{}))
	for user, want := range map[string]error{"joe": python.PermissionError, "ann": nil} {
		var conn net.Conn
		opts := clients["stock"]
		opts.Handshake = user + ":0123456789"
		opts.Dial = func(ctx context.Context, network, address string) (_ net.Conn, err error) {
			conn, err = new(net.Dialer).DialContext(ctx, network, address)
			return conn, err
		}
		connected := core.NewProxy(node.URI("bank"), opts)
		defer connected.Close()
		if _, err := connected.Metadata(t.Context()); err != nil {
			t.Fatal(err)
		}
		other := core.NewProxyOnConn(conn, "vault", core.ProxyOptions{}) // calls Pyro.Daemon.get_metadata
		defer other.Close()
		if _, err := other.Metadata(t.Context()); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", user, err, want)
		}
	}
}

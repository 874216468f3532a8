package acl_test

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

// One interceptor serves all objects of naming.Serve, and each must be evaluated by its own rules.
func TestServeJudgesTheCalledObject(t *testing.T) {
	t.Parallel()
	guard := acl.NewGuard(newBook("rules: [{who: anyone, may: 'call:orders.*'}]").source, acl.GuardOptions{})
	nodes := servertest.Start(t, 1)
	for _, named := range []string{"orders", "payroll"} {
		ctx, stop := context.WithCancel(t.Context())
		ready, served := make(chan map[string]python.URI, 1), make(chan error, 1)
		go func() {
			served <- naming.Serve(ctx, map[string]any{"orders": &bank{}, "payroll": &bank{}}, naming.ServeOptions{
				Nodes:  nodes.Addrs(),
				Object: expose.Options{Intercept: guard.Intercept(named)},
				Ready:  func(uris map[string]python.URI) { ready <- uris },
			})
		}()
		var uris map[string]python.URI
		select {
		case uris = <-ready:
		case err := <-served:
			t.Fatal(err)
		}
		for kind := range clients {
			if err := dial(t, uris["orders"], kind, "").Call(ctx, "deposit", nil, 1); err != nil {
				t.Errorf("Intercept(%q), %s client, the allowed object: %v", named, kind, err)
			}
			if err := dial(t, uris["payroll"], kind, "").Call(ctx, "deposit", nil, 1); !errors.Is(err, python.PermissionError) {
				t.Errorf("Intercept(%q), %s client, the denied object: got %v", named, kind, err)
			}
		}
		stop()
		if err := <-served; err != nil {
			t.Error(err)
		}
	}
}

// disguisedListener makes its connections report other addresses.
type disguisedListener struct {
	net.Listener
	source, dialed string
}

type disguisedConn struct {
	net.Conn
	source, dialed net.Addr
}

func (c disguisedConn) RemoteAddr() net.Addr { return c.source }
func (c disguisedConn) LocalAddr() net.Addr  { return c.dialed }

func (l disguisedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	address := func(host string) net.Addr {
		return net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(host), 7000))
	}
	return disguisedConn{conn, address(l.source), address(l.dialed)}, nil
}

// The sidecar of a service mesh forwards every client from a loopback address to the pod's.
func TestLocalBehindASidecar(t *testing.T) {
	t.Parallel()
	guard := acl.NewGuard(newBook("rules: [{who: local, may: all}]").source, acl.GuardOptions{})
	for _, test := range []struct {
		source, dialed string
		local          bool
	}{
		{"127.0.0.1", "127.0.0.1", true},
		{"127.0.0.1", "127.0.1.1", true},
		{"::1", "::1", true},
		{"::ffff:127.0.0.1", "::ffff:127.0.0.1", true},
		{"198.51.100.1", "198.51.100.1", true},
		{"198.51.100.2", "198.51.100.1", false},
		{"127.0.0.6", "198.51.100.1", false},
		{"::1", "2001:db8::1", false},
	} {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		d, err := core.NewDaemon(disguisedListener{ln, test.source, test.dialed}, core.DaemonOptions{})
		if err != nil {
			t.Fatal(err)
		}
		uri, err := d.Register("bank", &bank{}, expose.Options{Intercept: guard.Intercept("bank")})
		if err != nil {
			t.Fatal(err)
		}
		var served sync.WaitGroup
		served.Go(func() { d.Serve(t.Context()) })
		for kind := range clients {
			err := dial(t, uri, kind, "").Call(t.Context(), "deposit", nil, 1)
			if test.local && err != nil || !test.local && !errors.Is(err, python.PermissionError) {
				t.Errorf("%+v, %s client: got %v", test, kind, err)
			}
		}
		d.Close()
		served.Wait()
	}
}

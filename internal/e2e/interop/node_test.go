package interop

import (
	"context"
	"errors"
	"net"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

// node is a cluster of one, put together as the program does it.
type node struct {
	uri     python.URI // the name server's URI
	host    string
	port    string
	udpPort string
}

// address is the node's host:port.
func (n *node) address() string { return net.JoinHostPort(n.host, n.port) }

// startNode runs a node with a data directory of its own until the test ends.
func startNode(t testing.TB) *node {
	t.Helper()
	return startNodeWith(t, core.DaemonOptions{}, core.ProxyOptions{})
}

// startNodeWith is startNode with other options for clients, and those with which they get in.
func startNodeWith(t testing.TB, opts core.DaemonOptions, client core.ProxyOptions) *node {
	t.Helper()
	return startNodeGuarded(t, opts, client, nil)
}

// startNodeGuarded is startNodeWith with rules about who may do what.
func startNodeGuarded(t testing.TB, opts core.DaemonOptions, client core.ProxyOptions, guard *acl.Guard) *node {
	t.Helper()
	opts.Advertise = "127.0.0.1"
	var router *failover.Router
	opts.Forward = func(ctx context.Context, v *core.Visitor) (core.Forwarder, error) { return router.Forward(ctx, v) }
	if guard != nil {
		opts.Forward = guard.Forward(opts.Forward)
	}
	d, err := core.Listen("localhost:0", opts) // wherever clients look for that name
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	udp, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { udp.Close() })
	uri := d.URI(naming.ObjectID)
	n := &node{uri: uri, host: uri.Host, port: strconv.Itoa(uri.Port), udpPort: strconv.Itoa(udp.LocalAddr().(*net.UDPAddr).Port)}
	raft, err := cluster.Open(patient(t), cluster.Options{
		DataDir: t.TempDir(), Listen: "127.0.0.1:0", PyroAddress: n.address(), Version: "test",
		Expect: 1, Profile: cluster.ProfileLAN, Prepare: nameserver.Prepare,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { raft.Close() })
	names := nameserver.NewServer(raft, nameserver.ServerOptions{URI: uri, Guard: guard, Events: d.URI(naming.EventsID), Route: []string{"routed."}})
	router = failover.NewRouter(names.Groups(), failover.Options{SilenceTimeout: time.Minute})
	publish := func(context.Context, []any) (any, error) { return nil, nil }
	for id, servant := range map[string]*expose.Servant{
		naming.ObjectID: names.Servant(),
		naming.EventsID: {Class: "EventService", Methods: []expose.Method{{Name: "publish", Func: publish}}}, // to be found, no more
	} {
		if _, err := d.Register(id, servant, expose.Options{}); err != nil {
			t.Fatal(err)
		}
	}

	ctx, cancel := context.WithCancel(context.Background())
	var services sync.WaitGroup
	t.Cleanup(services.Wait)
	t.Cleanup(cancel) // runs before the others
	services.Go(func() {
		if err := d.Serve(ctx); !errors.Is(err, context.Canceled) {
			t.Errorf("serve: %v", err)
		}
	})
	services.Go(func() {
		if err := nameserver.Respond(ctx, udp, uri, func() bool { return true }); err != nil && ctx.Err() == nil {
			t.Errorf("respond: %v", err)
		}
	})
	services.Go(func() {
		// Dead servers refuse the connection.  A live one is not suspected, however slow it is.
		prober := nameserver.Prober{Store: raft, Leader: raft, Timeout: waitTimeout}
		if err := prober.Run(ctx); err != nil && ctx.Err() == nil {
			t.Errorf("probe: %v", err)
		}
	})
	n.awaitReady(t, client)
	return n
}

// awaitReady returns when the name server answers.
func (n *node) awaitReady(t testing.TB, opts core.ProxyOptions) {
	t.Helper()
	ctx := patient(t)
	p := newProxy(t, n.uri, opts)
	for {
		err := p.Call(ctx, "ping", nil) // waits for a leader itself, for a while
		if err == nil {
			return
		}
		if ctx.Err() != nil {
			t.Fatalf("no name server: %v", err)
		}
	}
}

// client returns a Go client of the node.
func (n *node) client(t testing.TB) *naming.Client {
	t.Helper()
	c, err := naming.NewClient([]string{n.address()}, naming.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// portText is the port of a URI.
func portText(uri python.URI) string { return strconv.Itoa(uri.Port) }

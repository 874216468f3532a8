package naming

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/namerules"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

// startExpecting starts a name server that fails the test at any other handshake.  Like a node, it
// refuses the question for its id with that id, unless it expects the question.  Its cluster also has
// the nodes in peers.
func startExpecting(t *testing.T, id, handshake string, peers ...NodeInfo) *core.Daemon {
	d := namingtest.Listen(t, core.DaemonOptions{ValidateHandshake: func(_ context.Context, got any) (any, error) {
		if got == handshake {
			return "hello", nil
		}
		if got != namerules.NodeIDRequest {
			t.Errorf("got the handshake %q, want %q", got, handshake)
		}
		return nil, namerules.NodeIDReply(id)
	}})
	server := nameserver.NewServer(newFakeStore(), nameserver.ServerOptions{URI: d.URI(ObjectID)})
	nodes := expose.Method{Name: "nodes", Func: func(context.Context, []any) (any, error) {
		listed := []any{}
		for _, peer := range peers {
			listed = append(listed, map[string]any{"id": peer.ID})
		}
		return listed, nil
	}}
	_, namesErr := d.Register(ObjectID, server.Servant(), expose.Options{})
	_, adminErr := d.Register(AdminID, &expose.Servant{Methods: []expose.Method{nodes}}, expose.Options{})
	if err := errors.Join(namesErr, adminErr); err != nil {
		t.Fatal(err)
	}
	namingtest.Serve(t, d, make(chan struct{}))
	return d
}

func TestResolveSendsSecretOnlyToOwnNodes(t *testing.T) {
	t.Parallel()
	const secret = "joe:0123456789abcdef"
	peer := startExpecting(t, "peer", secret).Addr().String()
	own := startExpecting(t, "own", secret, NodeInfo{ID: "peer"}).Addr().String()
	foreign := startExpecting(t, "foreign", namerules.NodeIDRequest)
	alias := strings.NewReplacer("127.0.0.1", "localhost").Replace
	credentials := func(context.Context) (any, error) { return secret, nil }

	for _, proxy := range []core.ProxyOptions{{Handshake: secret}, {Credentials: credentials}} {
		c := newClient(t, ClientOptions{Proxy: proxy}, own)
		for _, at := range []string{peer, alias(peer), alias(own), foreign.Addr().String()} {
			got, err := c.Resolve(t.Context(), uri("PYRONAME:"+ObjectID+"@"+at))
			asksForeign, foreignAnswers := at == foreign.Addr().String(), got == foreign.URI(ObjectID)
			if err != nil || asksForeign != foreignAnswers {
				t.Errorf("at %s: got %v, %v", at, got, err)
			}
		}
	}
}

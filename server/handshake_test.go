package server

import (
	"errors"
	"io"
	"net"
	"path/filepath"
	"sync"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/client/details"
	"github.com/pyro-cluster/pyro-cluster/internal/client/servertoken"
	"github.com/pyro-cluster/pyro-cluster/internal/node/audit"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// balance passes connections on to an address, as a load balancer does.  It returns its own address.
func balance(t *testing.T, to string) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	t.Cleanup(func() { ln.Close() })
	pass := func(to, from net.Conn) {
		io.Copy(to, from)
		to.Close()
	}
	running.Go(func() {
		for {
			client, err := ln.Accept()
			if err != nil {
				return
			}
			node, err := net.Dial("tcp", to)
			if err != nil {
				client.Close()
				continue
			}
			running.Go(func() { pass(node, client) })
			running.Go(func() { pass(client, node) })
		}
	})
	return ln.Addr().String()
}

// startWithSecret starts a node that requires the secret of the user "all", and has an audit log.
func startWithSecret(t *testing.T) *Node {
	cfg := single(t)
	cfg.AuditLog = filepath.Join(t.TempDir(), "audit")
	secrets := filepath.Join(t.TempDir(), "secrets")
	writeFile(t, secrets, secretOf("all"))
	var err error
	cfg.Secret, err = auth.SecretFile(secrets)
	check(t, err)
	return startNode(t, cfg)
}

func expectNoFailedLogin(t *testing.T, n *Node) {
	t.Helper()
	for _, r := range stopAndReadAudit(t, n) {
		if r.Event == audit.LoginFailed {
			t.Errorf("the audit log has %+v", r)
		}
	}
}

func TestResolveRecognizesOwnNodeBehindABalancer(t *testing.T) {
	t.Parallel()
	own, other := startWithSecret(t), startWithSecret(t)
	client := clientOf(t, own, core.ProxyOptions{Handshake: secretOf("all")})
	resolveAt := func(n *Node) (python.URI, error) {
		uri, err := python.ParseURI("PYRONAME:" + naming.ObjectID + "@" + balance(t, n.Addr()))
		check(t, err)
		return client.Resolve(t.Context(), uri)
	}
	if got, err := resolveAt(own); err != nil || got != own.URI() {
		t.Errorf("at its own node: got %v, %v, want %v", got, err, own.URI())
	}
	if got, err := resolveAt(other); !errors.Is(err, core.ErrAccessDenied) {
		t.Errorf("at another cluster with the same secret: got %v, %v, want a refusal", got, err)
	}
	expectNoFailedLogin(t, own)
}

// To its clients a node is the server of a replicated object, so they ask its daemon with a token.
func TestServerTokenReachesTheDaemonButNoService(t *testing.T) {
	t.Parallel()
	n := startWithSecret(t)
	withToken := core.ProxyOptions{ServerToken: servertoken.FromSecret(secretOf("all"))}
	if found, err := details.Ask(t.Context(), n.URI(), withToken); found == nil {
		t.Errorf("got no details (%v)", err)
	}
	names := core.NewProxy(n.URI(), withToken)
	defer names.Close()
	if err := names.Ping(t.Context()); !errors.Is(err, core.ErrAccessDenied) {
		t.Errorf("at the name server: got %v, want a refusal", err)
	}
}

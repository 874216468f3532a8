package guard_test

import (
	"context"
	"errors"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testlog"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/server"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

const (
	ann   = "ann:00112233445566778899"
	joe   = "joe:0123456789abcdef"
	eve   = "eve:ffeeddccbbaa99887766"
	owner = "bank:fedcba9876543210"

	rules = `rules: [{who: ann, may: all}, {who: bank, may: register}, {who: joe, may: [lookup, "call:bank.who"]}]`
)

type bank struct {
	Rate    int
	changes atomic.Int32
}

func (*bank) Who(ctx context.Context) string { return core.CallInfoFrom(ctx).Principal }
func (*bank) Value(ctx context.Context) any  { return core.ConnValue(ctx) }
func (*bank) Items() iter.Seq[int]           { return slices.Values([]int{1, 2, 3}) }
func (b *bank) Freeze()                      { b.changes.Add(1) }
func (b *bank) Wipe()                        { b.changes.Add(1) }

// cluster is one node, with the servers and clients of a test.
type cluster struct {
	t     *testing.T
	nodes *servertest.Cluster
	proxy core.ProxyOptions // for connections to the node
	log   *testlog.Log      // of the servers
}

func startCluster(t *testing.T, hasSecrets bool, acl string, configure ...func(*server.Config)) *cluster {
	file := filepath.Join(t.TempDir(), "secrets")
	check(t, os.WriteFile(file, []byte(ann+"\n"+joe+"\n"+eve+"\n"+owner), 0o600))
	secrets, err := auth.SecretFile(file)
	check(t, err)
	return &cluster{t: t, log: new(testlog.Log), nodes: servertest.Start(t, 1, func(_ int, cfg *server.Config) {
		if cfg.ACL = acl; hasSecrets {
			cfg.Secret = secrets
		}
		for _, f := range configure {
			f(cfg)
		}
	})}
}

func (c *cluster) clientOptions(secret string) naming.ClientOptions {
	opts := naming.ClientOptions{Proxy: c.proxy, Logger: c.log.Logger()}
	opts.Proxy.Handshake = secret
	return opts
}

func (c *cluster) client(secret string) *naming.Client {
	ns, err := naming.NewClient(c.nodes.Addrs(), c.clientOptions(secret))
	check(c.t, err)
	c.t.Cleanup(func() { ns.Close() })
	return ns
}

func (c *cluster) setRules(text string) { check(c.t, c.client(ann).SetRules(c.t.Context(), text, 0)) }

func (c *cluster) routed(name string) python.URI {
	uri, err := python.ParseURI("PYRO:" + name + "@" + c.nodes.Addrs()[0])
	check(c.t, err)
	return uri
}

func (c *cluster) connect(uri python.URI, opts core.ProxyOptions) *core.Proxy {
	p := core.NewProxy(uri, opts)
	c.t.Cleanup(func() { p.Close() })
	return p
}

// tryServe serves a member of a group until the test ends.
func (c *cluster) tryServe(name string, object any, opts naming.ServeOptions) (python.URI, error) {
	ready, served := make(chan python.URI, 1), make(chan error, 1)
	opts.Nodes, opts.Client, opts.Group = c.nodes.Addrs(), c.clientOptions(owner), &naming.JoinOptions{NewContract: true}
	opts.Address = "127.0.0.1:0"
	opts.Ready = func(uris map[string]python.URI) { ready <- uris[name] }
	go func() { served <- naming.Serve(c.t.Context(), map[string]any{name: object}, opts) }()
	select {
	case uri := <-ready:
		c.t.Cleanup(func() { check(c.t, <-served) })
		return uri, nil
	case err := <-served:
		return python.URI{}, err
	}
}

func (c *cluster) serve(name string, object any, opts naming.ServeOptions) python.URI {
	c.t.Helper()
	uri, err := c.tryServe(name, object, opts)
	check(c.t, err)
	return uri
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func await(t *testing.T, attempt func() error) {
	t.Helper()
	end := time.Now().Add(30 * time.Second)
	for err := attempt(); err != nil; err = attempt() {
		if time.Now().After(end) {
			t.Fatal(err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func awaitDenial(t *testing.T, p core.Caller, method string) {
	t.Helper()
	await(t, func() error {
		if err := p.Call(t.Context(), method, nil); !errors.Is(err, python.PermissionError) {
			return errors.Join(errors.New("the call is not denied"), err)
		}
		return nil
	})
}

func wantCaller(t *testing.T, p core.Caller, want string) {
	t.Helper()
	var who string
	if err := p.Call(t.Context(), "who", &who); err != nil || who != want {
		t.Errorf("the caller is %q, %v; want %q", who, err, want)
	}
}

func wantDenied(t *testing.T, p core.Caller, method, text string) {
	t.Helper()
	if err := p.Call(t.Context(), method, nil); !errors.Is(err, python.PermissionError) || !strings.Contains(err.Error(), text) {
		t.Errorf("%s: got %v, want a denial with %q", method, err, text)
	}
}

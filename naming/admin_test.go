package naming

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"reflect"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

func startAdmin(t *testing.T, a nameserver.Admin) string {
	t.Helper()
	d := namingtest.Listen(t, core.DaemonOptions{})
	if _, err := d.Register(AdminID, nameserver.AdminServant(a), expose.Options{}); err != nil {
		t.Fatal(err)
	}
	namingtest.Serve(t, d, make(chan struct{}))
	return d.Addr().String()
}

func TestAdmin(t *testing.T) {
	t.Parallel()
	for _, serializer := range serializers {
		t.Run(serializer, func(t *testing.T) {
			t.Parallel()
			a := &namingtest.Admin{NodeList: []NodeInfo{
				{ID: "1", PyroAddress: "h1:1", RaftAddress: "h1:2", HTTPAddress: "h1:3", Role: "voter", Version: "v"},
				{ID: "2", Name: "db2", PyroAddress: "h2:1", Role: RoleLeader},
			}}
			address := startAdmin(t, a)
			c := newClient(t, ClientOptions{}, address)
			nodes, err := c.Nodes(t.Context())
			if err != nil || !reflect.DeepEqual(nodes, a.NodeList) {
				t.Errorf("nodes: got %+v, %v, want %+v", nodes, err, a.NodeList)
			}
			a.ClientList = []ClientInfo{{Name: "joe", Connections: 2, Calls: 1 << 40}, {Host: "10.0.0.8", Connections: 1}}
			if clients, err := c.Clients(t.Context(), address); err != nil || !reflect.DeepEqual(clients, a.ClientList) {
				t.Errorf("clients: got %+v, %v, want %+v", clients, err, a.ClientList)
			}
			if err := c.TransferLeadership(t.Context(), "1"); err != nil {
				t.Error(err)
			}
			if err := c.TransferLeadership(t.Context(), ""); err != nil {
				t.Error(err)
			}
			if err := c.TransferLeadership(t.Context(), "db2"); err != nil {
				t.Error(err)
			}
			if err := c.RemoveNode(t.Context(), "db2"); err != nil {
				t.Error(err)
			}
			if err := c.RemoveNode(t.Context(), "unknown"); !errors.Is(err, ErrUnknownNode) || !errors.Is(err, python.NamingError) {
				t.Errorf("unknown node: got %v, want ErrUnknownNode", err)
			}
			if want := []string{"transfer 1", "transfer ", "transfer 2", "remove 2"}; !reflect.DeepEqual(a.Calls, want) {
				t.Errorf("calls: got %q, want %q", a.Calls, want)
			}
			p := core.NewProxy(python.URI{Protocol: "PYRO", Object: AdminID, Host: "127.0.0.1", Port: uri("PYRO:x@" + address).Port},
				core.ProxyOptions{Serializer: serializer})
			defer p.Close()
			var leader map[string]any
			if err := p.Call(t.Context(), "leader", &leader); err != nil || leader["id"] != "2" || leader["pyro"] != "h2:1" {
				t.Errorf("leader: got %v, %v, want node 2", leader, err)
			}
			if err := p.Call(t.Context(), "transfer", nil); err != nil {
				t.Errorf("transfer without an argument: %v", err)
			}
			namingtest.CheckException(t, p.Call(t.Context(), "remove", nil, 5), python.TypeError, "id must be a str")
			namingtest.CheckException(t, p.Call(t.Context(), "transfer", nil, 5), python.TypeError, "to must be a str")
		})
	}
}

// listingAdmin lists its nodes even if everything else fails.
type listingAdmin struct{ *namingtest.Admin }

func (a listingAdmin) Nodes(context.Context) ([]NodeInfo, error) { return a.NodeList, nil }

func TestAdminFails(t *testing.T) {
	t.Parallel()
	a := &namingtest.Admin{Err: namingtest.ErrDown}
	c := newClient(t, ClientOptions{Timeout: 100 * time.Millisecond}, startAdmin(t, a))
	if _, err := c.Nodes(t.Context()); !isCallError(err) {
		t.Errorf("nodes: got %v, want a CallError after asking everywhere", err)
	}
	// The changes have to be answered, so their client has the usual timeout.
	c = newClient(t, ClientOptions{}, startAdmin(t, listingAdmin{a}))
	namingtest.CheckException(t, c.TransferLeadership(t.Context(), "1"), python.PyroError, "no leader")
	namingtest.CheckException(t, c.RemoveNode(t.Context(), "1"), python.PyroError, "no leader")
	if len(a.Calls) != 2 {
		t.Errorf("got %q, want each call once", a.Calls)
	}
}

func isCallError(err error) bool {
	_, ok := errors.AsType[*failover.CallError](err)
	return ok
}

// hangingAdmin is a node that hangs when it is asked first, and another one after that.
type hangingAdmin struct {
	namingtest.Admin
	asked atomic.Bool
	goOn  chan struct{}
}

func (a *hangingAdmin) RemoveNode(context.Context, string) error { return a.hang() }

func (a *hangingAdmin) TransferLeadership(context.Context, string) error { return a.hang() }

func (a *hangingAdmin) hang() error {
	if !a.asked.Swap(true) {
		<-a.goOn
	}
	return nil
}

// The node that is asked may be the very one that hangs and is to be removed.
func TestAdminAsksAnotherNode(t *testing.T) {
	t.Parallel()
	for name, call := range map[string]func(*Client, context.Context, string) error{
		"remove": (*Client).RemoveNode, "transfer": (*Client).TransferLeadership,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := &hangingAdmin{goOn: make(chan struct{})}
			c := newClient(t, ClientOptions{}, startAdmin(t, a), startAdmin(t, a))
			defer close(a.goOn)
			if err := call(c, t.Context(), "1"); err != nil {
				t.Errorf("asked of a node that hangs and of another one: %v", err)
			}
		})
	}
}

// TestChangeLogNamesClient: a line names the client's address, and who it is if the connection tells.
func TestChangeLogNamesClient(t *testing.T) {
	t.Parallel()
	var log lockedBuffer
	logger := slog.New(core.NewLogHandler(slog.NewTextHandler(&log, nil)))
	d := namingtest.Listen(t, core.DaemonOptions{ValidateHandshake: func(ctx context.Context, _ any) (any, error) {
		core.SetPrincipal(ctx, "joe")
		return "welcome", nil
	}})
	s := nameserver.NewServer(newFakeStore(), nameserver.ServerOptions{URI: d.URI(ObjectID), Logger: logger})
	a := &namingtest.Admin{}
	for id, servant := range map[string]*expose.Servant{ObjectID: s.Servant(), AdminID: nameserver.AdminServant(s.Guarded(a))} {
		if _, err := d.Register(id, servant, expose.Options{}); err != nil {
			t.Fatal(err)
		}
	}
	namingtest.Serve(t, d, make(chan struct{}))
	c := newClient(t, ClientOptions{}, d.Addr().String())
	ctx := core.WithCorrelationID(t.Context(), [16]byte{0xab})
	uri := python.URI{Protocol: "PYRO", Object: "o", Host: "h", Port: 1}
	if err := errors.Join(c.Register(ctx, "a", uri, RegisterOptions{}), c.TransferLeadership(ctx, "n2"), c.RemoveNode(ctx, "n3")); err != nil {
		t.Fatal(err)
	}
	if err := c.RemoveNode(ctx, "unknown"); err == nil {
		t.Error("removed a node that is not there")
	}
	const who = ` client=127.0.0.1:\d+ principal=joe call_id=ab0{30}\n`
	want := `^\S+ level=INFO msg=change action=register name=a uri=PYRO:o@h:1 revision=2` + who +
		`\S+ level=INFO msg=change action="transfer leadership" peer=n2` + who +
		`\S+ level=INFO msg=change action="remove node" peer=n3` + who +
		`\S+ level=INFO msg=change action="remove node" peer=unknown error=".*unknown node"` + who + `$`
	if got := log.String(); !regexp.MustCompile(want).MatchString(got) {
		t.Errorf("got\n%s\nwant %s", got, want)
	}
}

// lockedBuffer is a log that several goroutines write.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// slowAdmin needs longer for a change than the client gives one attempt.
type slowAdmin struct{ namingtest.Admin }

func (a *slowAdmin) RemoveNode(context.Context, string) error {
	time.Sleep(2 * attemptTimeout)
	return nil
}

func (a *slowAdmin) TransferLeadership(ctx context.Context, to string) error {
	return a.RemoveNode(ctx, to)
}

// Without an ACL, the nodes that the client has learned deny what its local node permits.
func TestSlowChangeReturnsToLocalNode(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for name, call := range map[string]func(*Client, context.Context, string) error{
		"remove": (*Client).RemoveNode, "transfer": (*Client).TransferLeadership,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			remote := &namingtest.Admin{Err: python.PermissionError.New("not local")}
			remote.NodeList = []NodeInfo{{ID: "2", PyroAddress: startAdmin(t, listingAdmin{remote})}}
			local := &slowAdmin{namingtest.Admin{NodeList: remote.NodeList}}
			c := newClient(t, ClientOptions{}, startAdmin(t, local))
			if err := call(c, t.Context(), "2"); err != nil {
				t.Error(err)
			}
		})
	}
}

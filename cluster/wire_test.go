package cluster

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"net"
	"os"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/authority"
)

func TestOptions(t *testing.T) {
	t.Parallel()
	good := Options{DataDir: "d", Listen: "127.0.0.1:0"}
	for _, test := range []struct {
		name   string
		change func(*Options)
		want   string // in the error; empty for none
	}{
		{"least", func(*Options) {}, ""},
		{"no directory", func(o *Options) { o.DataDir = "" }, "no data directory"},
		{"unknown profile", func(o *Options) { o.Profile = "moon" }, `profile "moon": want lan, default or wan`},
		{"unknown log store", func(o *Options) { o.LogStore = "bolt" }, `log store "bolt": want boltdb or wal`},
		{"each profile", func(o *Options) { o.Profile = ProfileWAN }, ""},
		{"no port", func(o *Options) { o.Listen = "127.0.0.1" }, "want host:port"},
		{"unspecified without advertise", func(o *Options) { o.Listen = "0.0.0.0:0" }, "needs an address to advertise"},
		{"empty host without advertise", func(o *Options) { o.Listen = ":9092" }, "needs an address to advertise"},
		{"unspecified IPv6 without advertise", func(o *Options) { o.Listen = "[::]:9092" }, "needs an address to advertise"},
		{"unspecified is advertised", func(o *Options) { o.Advertise = "0.0.0.0:9092" }, "cannot reach"},
		{"advertised without a port", func(o *Options) { o.Advertise = "h:0" }, "want host:port"},
		{"plain to others", func(o *Options) { o.Listen = "192.0.2.1:9092" }, "plain TCP: give certificates, or allow it explicitly"},
		{"plain by name", func(o *Options) { o.Advertise = "n1.example:9092" }, "plain TCP"},
		{"plain on all", func(o *Options) { o.Listen, o.Advertise = "0.0.0.0:9092", "localhost:9092" }, "plain TCP"},
		{"plain on purpose", func(o *Options) { o.Listen, o.Insecure = "192.0.2.1:9092", true }, ""},
		{"secured", func(o *Options) { o.Listen, o.TLS = "192.0.2.1:9092", &tls.Config{} }, ""},
		{"secured by what changes", func(o *Options) {
			o.Listen, o.TLSSource = "192.0.2.1:9092", func() *tls.Config { return &tls.Config{} }
		}, ""},
		{"localhost", func(o *Options) { o.Listen = "localhost:9092" }, ""},
		{"all of 127", func(o *Options) { o.Listen = "127.3.2.1:9092" }, ""},
		{"IPv6 loopback", func(o *Options) { o.Listen = "[::1]:9092" }, ""},
		{"negative expect", func(o *Options) { o.Expect = -1 }, "want zero or more"},
		{"bad join", func(o *Options) { o.Join = []string{"n1"} }, `join address "n1"`},
		{"two halves", func(o *Options) { o.Expect, o.Join = 2, []string{"a:1", "b:1", "c:1", "d:1"} }, "could form two clusters: expect at least 3"},
		{"more than half", func(o *Options) { o.Expect, o.Join = 3, []string{"a:1", "b:1", "c:1", "d:1", "e:1"} }, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			o := good
			test.change(&o)
			err := o.check()
			if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) {
				t.Errorf("check: got %v, want %q", err, test.want)
			}
		})
	}
}

// The bytes of version 2: nodes of different versions meet in one cluster.
func TestWireVectors(t *testing.T) {
	t.Parallel()
	s := &status{peer: peer{"n-1", "h:1"}, cluster: "c", promise: "p", bound: true, round: 1, expect: 3, term: 300, lastIndex: 5, applied: 4, leader: peer{"n-2", "h:2"}}
	q := &promiseRequest{promise: storage.Promise{Cluster: "c", Coordinator: "n-1", Members: promised([]peer{{"n-1", "h:1"}, {"n-2", "h:2"}})}, expect: 2, round: 7}
	for _, test := range []struct {
		name string
		got  []byte
		want string
		back func([]byte) (any, error)
		from any
	}{
		{"status", s.append(nil), "036e2d3103683a3101630170036e2d3203683a32" + "0100" + "0103ac020504",
			func(b []byte) (any, error) { v := &status{}; return v, v.parse(b) }, s},
		{"promise", q.append(nil), "0163036e2d310207" + "036e2d3103683a31" + "036e2d3203683a32",
			func(b []byte) (any, error) { v := &promiseRequest{}; return v, v.parse(b) }, q},
		{"claim", (&claim{term: 300, index: 5}).append(nil), "ac0205",
			func(b []byte) (any, error) { v := claim{}; return v, v.parse(b) }, claim{term: 300, index: 5}},
		{"result", appendResult(nil, fsm.Result{Code: 1, Count: -2, Revision: 300, Text: "t"}), "0103ac0274",
			func(b []byte) (any, error) { return parseResult(b) }, fsm.Result{Code: 1, Count: -2, Revision: 300, Text: "t"}},
		{"result with a number", appendResult(nil, fsm.Result{Code: 7, Revision: 1, Number: 300, Text: "t"}), "870001ac0274",
			func(b []byte) (any, error) { return parseResult(b) }, fsm.Result{Code: 7, Revision: 1, Number: 300, Text: "t"}},
	} {
		if got := hex.EncodeToString(test.got); got != test.want {
			t.Errorf("%s: got %s, want %s", test.name, got, test.want)
		}
		back, err := test.back(test.got)
		if err != nil || !reflect.DeepEqual(back, test.from) {
			t.Errorf("%s and back: got %+v, %v, want %+v", test.name, back, err, test.from)
		}
		if strings.HasPrefix(test.name, "result") || test.name == "promise" {
			continue // their ends are free
		}
		for i := range test.got {
			if _, err := test.back(test.got[:i]); err == nil {
				t.Errorf("%s cut at %d: got nil, want an error", test.name, i)
			}
		}
	}
}

func TestErrorsOnTheWire(t *testing.T) {
	t.Parallel()
	for _, c := range codes {
		back := errorOf(byte(codeOf(c.err)), "text")
		if !errors.Is(back, c.err) || back.Error() != "text" {
			t.Errorf("%v: got %v back", c.err, back)
		}
	}
	if got := codeOf(errors.New("else")); got != codeOther {
		t.Errorf("code of another error: got %d, want %d", got, codeOther)
	}
	if err := errorOf(200, "new"); !errors.Is(err, errAnswer) {
		t.Errorf("code of a newer version: got %v, want %v", err, errAnswer)
	}
}

// dialRaw connects to a node without shaking hands.
func dialRaw(t testing.TB, n *Node) net.Conn {
	t.Helper()
	c, err := n.opts.network.Dial(t.Context(), "tcp", n.Address())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if err := c.SetDeadline(time.Now().Add(limit)); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestPortRefusesStrangers(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		n := newCluster(t, 1)[0]
		cluster := n.LocalView().ClusterID()
		hello := func(p transport.Hello) []byte {
			var b bytes.Buffer
			if err := transport.WriteHandshake(&b, p.Append(nil)); err != nil {
				t.Fatal(err)
			}
			return b.Bytes()
		}
		newer := hello(transport.Hello{Kind: transport.KindRaft, Group: transport.RegistryGroup})
		newer[4] = transport.ProtocolVersion + 1
		for _, test := range []struct {
			name   string
			send   []byte
			status transport.Status
			closed bool // without an answer
		}{
			{"HTTP", []byte("GET / HTTP/1.1\r\n\r\n"), 0, true},
			{"length too large", []byte("PCLN\x01\xff\xff"), 0, true},
			{"other version", newer, transport.StatusVersion, false},
			{"malformed", []byte("PCLN\x02\x00\x02\x01\xff"), transport.StatusRefused, false},
			{"other cluster", hello(transport.Hello{Kind: transport.KindRequest, Group: transport.RegistryGroup, Cluster: "c-other"}), transport.StatusWrongCluster, false},
			{"raft of another cluster", hello(transport.Hello{Kind: transport.KindRaft, Group: transport.RegistryGroup, Cluster: "c-other"}), transport.StatusWrongCluster, false},
			{"raft without a cluster", hello(transport.Hello{Kind: transport.KindRaft, Group: transport.RegistryGroup}), transport.StatusRefused, false},
			{"another node is meant", hello(transport.Hello{Kind: transport.KindRaft, Group: transport.RegistryGroup, Cluster: cluster, Target: "n-other"}), transport.StatusRefused, false},
			{"other group", hello(transport.Hello{Kind: transport.KindRequest, Group: "other"}), transport.StatusRefused, false},
			{"other kind", hello(transport.Hello{Kind: 9, Group: transport.RegistryGroup}), transport.StatusRefused, false},
			{"fine", hello(transport.Hello{Kind: transport.KindRequest, Group: transport.RegistryGroup, Cluster: cluster, Target: n.ID()}), transport.StatusOK, false},
		} {
			c := dialRaw(t, n)
			if _, err := c.Write(test.send); err != nil {
				t.Fatal(err)
			}
			_, body, err := transport.ReadHandshake(c)
			if test.closed {
				if err == nil {
					t.Errorf("%s: got answer % x, want none", test.name, body)
				}
				continue
			}
			var r transport.Reply
			if err := errors.Join(err, r.Parse(body)); err != nil || r.Status != test.status || r.ID != n.ID() && test.status != transport.StatusVersion && test.name != "malformed" {
				t.Errorf("%s: got %+v, %v, want status %d", test.name, r, err, test.status)
			}
		}
		waitServing(t, n)
	})
}

// A connection that sends nonsense after a good handshake is closed, and the node serves on.
func TestPortRefusesBadFrames(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		n := newCluster(t, 1)[0]
		tooLong := string(binary.BigEndian.AppendUint32(nil, transport.MaxFrameBytes+1))
		for _, frame := range []string{tooLong + "01234567890123", "\x00\x00\x00\x01012345678", "\x00\x00\x00\x0912345678\x01"} {
			c := dialRaw(t, n)
			p := transport.Hello{Kind: transport.KindRequest, Group: transport.RegistryGroup}
			if err := transport.WriteHandshake(c, p.Append(nil)); err != nil {
				t.Fatal(err)
			}
			if _, _, err := transport.ReadHandshake(c); err != nil {
				t.Fatal(err)
			}
			if _, err := io.WriteString(c, frame); err != nil {
				t.Fatal(err)
			}
			if b, err := io.ReadAll(c); len(b) > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("frame % x: got % x, %v, want the end", frame, b, err)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		for kind := range 30 {
			for _, body := range [][]byte{nil, {0xff}, bytes.Repeat([]byte{0x91}, 1000)} {
				switch transport.RequestKind(kind) {
				case requestTerm, requestStatus, requestReadIndex, requestTransfer, requestProgress:
					continue // have no body, or one that may be empty
				case requestHealth, requestReach, requestFormat, requestWanted, requestClock:
					continue // nor have these
				}
				if _, err := n.links.Call(ctx, n.Address(), n.ID(), transport.RequestKind(kind), body, nil); err == nil {
					t.Errorf("request %d with body % x: got nil, want an error", kind, body)
				}
			}
		}
		register(t, n, "lives")
	})
}

func FuzzWire(f *testing.F) {
	s := &status{peer: peer{"n-1", "h:1"}, cluster: "c"}
	q := &promiseRequest{promise: storage.Promise{Cluster: "c", Coordinator: "n-1", Members: promised([]peer{{"n-1", "h:1"}})}, expect: 1}
	for _, seed := range [][]byte{s.append(nil), q.append(nil), appendResult(nil, fsm.Result{Count: 1}), {0xff, 0xff, 0xff, 0xff, 0x0f}} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		// What parses is the same after another round trip.
		same := func(name string, parse func([]byte) error, appendTo func([]byte) []byte) {
			if parse(b) != nil {
				return
			}
			once := appendTo(nil)
			if err := parse(once); err != nil || !bytes.Equal(appendTo(nil), once) {
				t.Errorf("%s % x: got % x, %v after a round trip of % x", name, b, appendTo(nil), err, once)
			}
		}
		var s status
		same("status", s.parse, s.append)
		var q promiseRequest
		if q.parse(b) == nil && len(q.promise.Members) > maxExpect {
			t.Errorf("promise % x: %d members", b, len(q.promise.Members))
		}
		_, _ = parseResult(b)
	})
}

// testAuthority signs certificates for tests.
type testAuthority struct {
	*authority.Authority
	pool *x509.CertPool
}

func newCA(t testing.TB) *testAuthority {
	t.Helper()
	a, err := authority.New("test", time.Now().Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(a.Certificate)
	return &testAuthority{a, pool}
}

// config is that of a node.
func (a *testAuthority) config(t testing.TB, address string) *tls.Config {
	t.Helper()
	return a.configWith(t, address, DefaultNodeURI)
}

// configWith has a certificate with these URIs among its alternative names.
func (a *testAuthority) configWith(t testing.TB, address string, uris ...string) *tls.Config {
	t.Helper()
	return a.configUntil(t, time.Now().Add(time.Hour), address, uris...)
}

// configUntil has one that ends at a given time.
func (a *testAuthority) configUntil(t testing.TB, until time.Time, address string, uris ...string) *tls.Config {
	t.Helper()
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		t.Fatal(err)
	}
	c, key, err := a.Issue(authority.Request{Name: "node", Hosts: []string{host}, URIs: uris, From: until.Add(-2 * time.Hour), Until: until})
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{c.Raw}, PrivateKey: key}}, RootCAs: a.pool, ClientCAs: a.pool}
}

func TestTLS(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		ours := newCA(t)
		nodes := newCluster(t, 3, func(_ int, o *Options) { o.TLS = ours.config(t, o.Listen) }, patient)
		register(t, nodes[0], "secret")
		mustSee(t, nodes[2], "secret")

		plain := dialRaw(t, nodes[0])
		p := transport.Hello{Kind: transport.KindRequest, Group: transport.RegistryGroup}
		if err := transport.WriteHandshake(plain, p.Append(nil)); err != nil {
			t.Fatal(err)
		}
		if got := refusal(t, plain); got != transport.ErrNeedsTLS.Error() {
			t.Errorf("plain connection: got %q, want %q", got, transport.ErrNeedsTLS)
		}
		for name, config := range map[string]*tls.Config{
			"without a certificate":       {RootCAs: ours.pool},
			"with one of somebody else's": {RootCAs: ours.pool, Certificates: newCA(t).config(t, nodes[0].Address()).Certificates},
			"with one that has ended":     {RootCAs: ours.pool, Certificates: ours.configUntil(t, time.Now().Add(-time.Minute), nodes[0].Address(), DefaultNodeURI).Certificates},
		} {
			config.ServerName, _, _ = net.SplitHostPort(nodes[0].Address())
			c := tls.Client(dialRaw(t, nodes[0]), config)
			if err := transport.WriteHandshake(c, p.Append(nil)); err != nil {
				continue
			}
			if _, _, err := transport.ReadHandshake(c); err == nil {
				t.Errorf("%s: got an answer, want none", name)
			}
		}
	})
}

// TestTLSSource has a node whose certificates change: each handshake goes by those of its time, on
// both sides.
func TestTLSSource(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		first, second := newCA(t), newCA(t)
		var current atomic.Pointer[testAuthority]
		current.Store(first)
		nodes := newCluster(t, 1, func(_ int, o *Options) {
			listen := o.Listen
			configs := map[*testAuthority]*tls.Config{first: first.config(t, listen), second: second.config(t, listen)}
			o.TLSSource = func() *tls.Config { return configs[current.Load()] }
		})
		lets := func(a *testAuthority) bool {
			config := a.config(t, nodes[0].Address())
			config.ServerName, _, _ = net.SplitHostPort(nodes[0].Address())
			c := tls.Client(dialRaw(t, nodes[0]), config)
			p := transport.Hello{Kind: transport.KindRequest, Group: transport.RegistryGroup}
			if err := transport.WriteHandshake(c, p.Append(nil)); err != nil {
				return false
			}
			_, _, err := transport.ReadHandshake(c)
			return err == nil
		}
		if !lets(first) || lets(second) {
			t.Errorf("before: the first authority's %v, the second's %v, want true, false", lets(first), lets(second))
		}
		current.Store(second)
		if lets(first) || !lets(second) {
			t.Errorf("after: the first authority's %v, the second's %v, want false, true", lets(first), lets(second))
		}
	})
}

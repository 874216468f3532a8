package core

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/authority"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testcert"
)

// tlsFiles are the files of one side, whose certificate is issued by own and which trusts those of
// ca.
func tlsFiles(t *testing.T, own, ca *testcert.Authority, name string, hosts ...string) *certs.Files {
	t.Helper()
	opts := certs.Options{}
	if own != nil {
		opts.Cert, opts.Key = own.Issue(t, name, hosts...)
	}
	if ca != nil {
		opts.CA = ca.File
	}
	f, err := certs.Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// whoCalls is a method that tells who calls it.
func whoCalls(ctx context.Context, _ []any) (any, error) {
	info := CallInfoFrom(ctx)
	cert := info.PeerCertificate()
	if cert == nil {
		return nil, nil
	}
	return []any{cert.Subject.CommonName, info.Principal, info.TLS.Version >= tls.VersionTLS12}, nil
}

func serveWho(t *testing.T, opts DaemonOptions) (*Daemon, python.URI) {
	t.Helper()
	d := serve(t, opts)
	uri, err := d.Register("who", &expose.Servant{Class: "Who", Methods: []expose.Method{{Name: "calls", Func: whoCalls}}}, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return d, uri
}

// TestTLSPeers covers who may connect to whom, and what either side is told.
func TestTLSPeers(t *testing.T) {
	t.Parallel()
	ours, theirs := testcert.New(t, "ca"), testcert.New(t, "ca") // a client shows no certificate of a CA of another name
	oneWay := tlsFiles(t, ours, nil, "server", "localhost", "127.0.0.1", "::1").Server()
	mutual := tlsFiles(t, ours, ours, "server", "localhost", "127.0.0.1").Server()
	commonName := tlsFiles(t, ours, nil, "localhost").Server()
	trusting := tlsFiles(t, nil, ours, "")
	cert, key := ours.IssueFor(t, authority.Request{Name: "joe", Hosts: []string{"localhost"}, From: time.Now().Add(-2 * time.Hour), Until: time.Now().Add(-time.Minute)})
	ended, err := certs.Open(certs.Options{Cert: cert, Key: key, CA: ours.File})
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name   string
		server *tls.Config
		host   string
		client ProxyOptions
		caller any    // what the server knows
		err    string // part of what the client learns
	}{
		{"plain", nil, "127.0.0.1", ProxyOptions{}, nil, ""},
		{"one way, by address", oneWay, "127.0.0.1", ProxyOptions{TLSSource: trusting.Config}, nil, ""},
		{"one way, by name", oneWay, "localhost", ProxyOptions{TLSSource: trusting.Config}, nil, ""},
		{"a configuration of the user's", oneWay, "localhost", ProxyOptions{TLS: &tls.Config{RootCAs: ours.Pool}}, nil, ""},
		{"a name of the user's", oneWay, "127.0.0.1", ProxyOptions{TLS: &tls.Config{RootCAs: ours.Pool, ServerName: "localhost"}}, nil, ""},
		{"unverified", oneWay, "127.0.0.1", ProxyOptions{TLS: &tls.Config{InsecureSkipVerify: true}}, nil, ""},
		{"a source that has none", nil, "127.0.0.1", ProxyOptions{TLS: &tls.Config{}, TLSSource: func() *tls.Config { return nil }}, nil, ""},
		{"mutual", mutual, "localhost", ProxyOptions{TLSSource: tlsFiles(t, ours, ours, "joe").Config}, []any{"joe", "", true}, ""},
		{"common name", commonName, "localhost", ProxyOptions{TLSSource: trusting.Config, TLSCommonName: true}, nil, ""},
		{"common name not needed", mutual, "127.0.0.1", ProxyOptions{TLSSource: tlsFiles(t, ours, ours, "joe").Config, TLSCommonName: true}, []any{"joe", "", true}, ""},

		{"unknown authority", oneWay, "127.0.0.1", ProxyOptions{TLS: &tls.Config{RootCAs: theirs.Pool}}, nil, "unknown authority"},
		{"wrong name", oneWay, "localhost", ProxyOptions{TLS: &tls.Config{RootCAs: ours.Pool, ServerName: "other"}}, nil, "not other"},
		{"common name refused", commonName, "localhost", ProxyOptions{TLSSource: trusting.Config}, nil, "issue one with the subject alternative name DNS:localhost"},
		{"common name is no address", commonName, "127.0.0.1", ProxyOptions{TLSSource: trusting.Config, TLSCommonName: true}, nil, "IP:127.0.0.1"},
		{"address as common name", tlsFiles(t, ours, nil, "127.0.0.1").Server(), "127.0.0.1", ProxyOptions{TLSSource: trusting.Config, TLSCommonName: true}, nil, "IP:127.0.0.1"},
		{"another common name", commonName, "localhost",
			ProxyOptions{TLS: &tls.Config{RootCAs: ours.Pool, ServerName: "other"}, TLSCommonName: true}, nil, "DNS:other"},
		{"common name beside names", oneWay, "localhost",
			ProxyOptions{TLS: &tls.Config{RootCAs: ours.Pool, ServerName: "server"}, TLSCommonName: true}, nil, "not server"},
		{"common name of an unknown authority", commonName, "localhost",
			ProxyOptions{TLS: &tls.Config{RootCAs: theirs.Pool}, TLSCommonName: true}, nil, "unknown authority"},
		{"no client certificate", mutual, "localhost", ProxyOptions{TLSSource: trusting.Config}, nil, "certificate required"},
		{"advice for a client with a secret", mutual, "localhost", ProxyOptions{TLSSource: trusting.Config}, nil, "PCLUSTER_SERVE_CLIENT_CERT=optional"},
		{"client certificate of a stranger", mutual, "localhost", ProxyOptions{TLSSource: tlsFiles(t, theirs, ours, "joe").Config}, nil, "unknown certificate authority"},
		{"client certificate that has ended", mutual, "localhost", ProxyOptions{TLSSource: ended.Config}, nil, "expired certificate"},
		{"server certificate that has ended", ended.Server(), "localhost", ProxyOptions{TLSSource: trusting.Config}, nil, "certificate has expired"},
		{"plain client", oneWay, "localhost", ProxyOptions{}, nil, "rejected: this server requires TLS (SSL)"},
		{"plain server", nil, "localhost", ProxyOptions{TLSSource: trusting.Config}, nil, "the server speaks Pyro without TLS"},
		{"old TLS", oneWay, "localhost", ProxyOptions{TLS: &tls.Config{RootCAs: ours.Pool, MaxVersion: tls.VersionTLS11}}, nil, "no supported versions"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			_, uri := serveWho(t, DaemonOptions{TLS: tt.server})
			uri.Host = tt.host
			p := NewProxy(uri, tt.client)
			defer p.Close()
			var caller any
			err := p.Call(t.Context(), "calls", &caller)
			if tt.err == "" {
				if err != nil || !equalValues(caller, tt.caller) {
					t.Fatalf("got %v, %v; want %v", caller, err, tt.caller)
				}
				return
			}
			fault, ok := errors.AsType[*TransportError](err)
			if !ok || fault.Written || !strings.Contains(err.Error(), tt.err) {
				t.Errorf("got %v, want a TransportError of a call that was not written, with %q", err, tt.err)
			}
			if known := tt.name != "old TLS"; errors.Is(err, ErrNotAdmitted) != known {
				t.Errorf("%v is ErrNotAdmitted: got %v, want %v", err, !known, known)
			}
		})
	}
}

func equalValues(a, b any) bool {
	x, ok := a.([]any)
	y, ok2 := b.([]any)
	if !ok || !ok2 || len(x) != len(y) {
		return a == b
	}
	for i := range x {
		if x[i] != y[i] {
			return false
		}
	}
	return true
}

// TestPrincipal: who a validator says that the client is is known to its calls, and to those of
// nobody else.
func TestPrincipal(t *testing.T) {
	t.Parallel()
	ca := testcert.New(t, "ca")
	files := tlsFiles(t, ca, ca, "joe", "localhost", "127.0.0.1")
	validate := func(ctx context.Context, handshake any) (any, error) {
		info := CallInfoFrom(ctx)
		if _, bounded := ctx.Deadline(); !bounded || info.Object != "who" || info.PeerCertificate() == nil {
			return nil, errors.New("a validator is not told what it needs")
		}
		SetPrincipal(ctx, "user "+handshake.(string))
		return nil, nil
	}
	_, uri := serveWho(t, DaemonOptions{TLS: files.Server(), ValidateHandshake: validate})
	for _, name := range []string{"a", "b"} {
		p := NewProxy(uri, ProxyOptions{TLSSource: files.Config, Handshake: name})
		defer p.Close()
		for range 2 {
			var caller any
			if err := p.Call(t.Context(), "calls", &caller); err != nil || !equalValues(caller, []any{"joe", "user " + name, true}) {
				t.Errorf("got %v, %v; want joe, user %s", caller, err, name)
			}
		}
	}
	SetPrincipal(t.Context(), "nobody") // outside of a handshake: nothing
}

// TestCredentials: what is sent in CONNECT is made for each connection.
func TestCredentials(t *testing.T) {
	t.Parallel()
	seen := make(chan any, 10)
	d := serve(t, DaemonOptions{ValidateHandshake: func(_ context.Context, v any) (any, error) {
		seen <- v
		return nil, nil
	}})
	n, fail := 0, errors.New("no key")
	p := NewProxy(d.URI(daemonID), ProxyOptions{MaxIdle: 1, Credentials: func(context.Context) (any, error) {
		n++
		if n == 3 {
			return nil, fail
		}
		return n, nil
	}})
	defer p.Close()
	for want := range 2 {
		if err := p.Ping(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := within(t, seen); got != int64(want+1) {
			t.Errorf("got handshake %v, want %d", got, want+1)
		}
		p.mux.Load().Close()
	}
	if err := p.Ping(t.Context()); !errors.Is(err, fail) || OutcomeOf(err) != CallNotExecuted {
		t.Errorf("got %v, want the error of Credentials", err)
	}
	if s := p.state(); s.Handshake != defaultHandshake {
		t.Errorf("a proxy that is passed on has handshake %v, want %q", s.Handshake, defaultHandshake)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// TestTLSFilesReload: a new certificate, and a new CA, hold from the next handshake on.
func TestTLSFilesReload(t *testing.T) {
	t.Parallel()
	first, second := testcert.New(t, "ca"), testcert.New(t, "ca")
	dir := t.TempDir()
	opts := certs.Options{Cert: filepath.Join(dir, "cert"), Key: filepath.Join(dir, "key"), CA: filepath.Join(dir, "ca")}
	replace := func(own, ca *testcert.Authority) {
		cert, key := own.Issue(t, "server", "127.0.0.1")
		// One after the other, as it is done: files that do not belong together are never used.
		for _, f := range [][2]string{{cert, opts.Cert}, {key, opts.Key}, {ca.File, opts.CA}} {
			if err := os.Rename(copyOf(t, f[0]), f[1]); err != nil {
				t.Fatal(err)
			}
		}
	}
	replace(first, first)
	files, err := certs.Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	ownBefore, trustedBefore := files.Certificates()
	if len(ownBefore) != 1 || ownBefore[0].Subject.CommonName != "server" || len(trustedBefore) != 1 || trustedBefore[0].Subject.CommonName != "ca" {
		t.Errorf("certificates: got %v and %v, want those in the files", ownBefore, trustedBefore)
	}
	_, uri := serveWho(t, DaemonOptions{TLS: files.Server()})
	proxy := func(own, ca *testcert.Authority) *Proxy {
		p := NewProxy(uri, ProxyOptions{TLSSource: tlsFiles(t, own, ca, "joe").Config})
		t.Cleanup(func() { p.Close() })
		return p
	}
	old, renewed := proxy(first, first), proxy(second, second)
	if err := old.Ping(t.Context()); err != nil {
		t.Fatalf("before: %v", err)
	}
	if err := renewed.Ping(t.Context()); err == nil {
		t.Fatal("before: a client of another authority got in")
	}
	replace(second, second)
	if own, trusted := files.Certificates(); own[0].Equal(ownBefore[0]) || trusted[0].Equal(trustedBefore[0]) {
		t.Error("after: got the old certificates, want the new ones")
	}
	if err := renewed.Ping(t.Context()); err != nil {
		t.Fatalf("after: %v", err)
	}
	if err := old.Ping(t.Context()); err != nil {
		t.Errorf("after: a connection that is open does not go on: %v", err)
	}
	if err := proxy(first, second).Ping(t.Context()); err == nil || !strings.Contains(err.Error(), "unknown certificate authority") {
		t.Errorf("after: a client of the old authority: got %v", err)
	}
	// The client's side follows its files, too: without a restart it could not connect again.
	client := NewProxy(uri, ProxyOptions{TLSSource: files.Config})
	defer client.Close()
	if err := client.Ping(t.Context()); err != nil {
		t.Error(err)
	}
	replace(first, first)
	client.mux.Load().Close()
	if err := client.Ping(t.Context()); err != nil {
		t.Errorf("client after another change: %v", err)
	}
}

func copyOf(t *testing.T, file string) string {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	name := filepath.Join(t.TempDir(), "copy")
	if err := os.WriteFile(name, b, 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

// TestTLSFilesBroken: files that cannot be used are an error at first, and later leave what was.
func TestTLSFilesBroken(t *testing.T) {
	t.Parallel()
	ca := testcert.New(t, "ca")
	cert, key := ca.Issue(t, "server", "127.0.0.1")
	_, otherKey := ca.Issue(t, "other")
	empty := filepath.Join(t.TempDir(), "empty")
	if err := os.WriteFile(empty, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name string
		opts certs.Options
		err  string
	}{
		{"no such certificate", certs.Options{Cert: "/does/not/exist"}, "no such file"},
		{"no key", certs.Options{Cert: cert}, "key"},
		{"key alone", certs.Options{Key: key}, "a key without a certificate"},
		{"key of another", certs.Options{Cert: cert, Key: otherKey}, "does not match"},
		{"refused", certs.Options{Cert: cert, Key: key, CheckCert: func(c *x509.Certificate) error { return errors.New("not " + c.Subject.CommonName) }}, "not server"},
		{"no such authority", certs.Options{CA: "/does/not/exist"}, "no such file"},
		{"no authority", certs.Options{CA: empty}, "no certificate in"},
		{"directory without authority", certs.Options{CA: filepath.Dir(empty)}, "no certificate in"},
	} {
		if _, err := certs.Open(tt.opts); err == nil || !strings.Contains(err.Error(), tt.err) {
			t.Errorf("%s: got %v, want %q", tt.name, err, tt.err)
		}
	}
	records := make(logRecords, 10)
	files, err := certs.Open(certs.Options{Cert: cert, Key: key, CA: filepath.Dir(ca.File), Logger: slog.New(records)})
	if err != nil {
		t.Fatal(err)
	}
	was := files.Config()
	if err := os.Rename(copyOf(t, otherKey), key); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if files.Config() != was {
			t.Fatal("broken files replaced good ones")
		}
	}
	if got := within(t, records); got != "cannot reload the certificates; the previous ones stay in use" {
		t.Errorf("logged %q", got)
	}
	if err := os.Remove(key); err != nil {
		t.Fatal(err)
	}
	if files.Config() != was {
		t.Fatal("a missing file replaced a good one")
	}
	within(t, records)
	if n := len(records); n != 0 {
		t.Errorf("the same failure was logged %d more times", n)
	}
	if _, err := Listen("127.0.0.1:0", DaemonOptions{TLS: &tls.Config{}}); err == nil || !strings.Contains(err.Error(), "no certificate") {
		t.Errorf("daemon without a certificate: got %v", err)
	}
}

// TestTLSClients are clients that do not get as far as Pyro: they hold up nobody, and are hung up
// on.
func TestTLSClients(t *testing.T) {
	t.Parallel()
	ca := testcert.New(t, "ca")
	files := tlsFiles(t, ca, nil, "server", "127.0.0.1")
	for _, tt := range []struct {
		name string
		sent string
		want string // the start of the reply
	}{
		{"nothing", "", ""},
		{"half a record", "\x16\x03\x01\x02\x00\x01", ""},
		{"garbage", "GET / HTTP/1.1\r\n\r\n", ""},
		{"Pyro", "PYRO\x01\xf6" + strings.Repeat("\x01", 34), wire.HeaderTag},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			timeout := time.Hour
			if len(tt.sent) < 10 { // only the timeout ends it
				timeout = 300 * time.Millisecond
			}
			_, uri := serveWho(t, DaemonOptions{TLS: files.Server(), HandshakeTimeout: timeout})
			nc, err := net.Dial("tcp", net.JoinHostPort("127.0.0.1", portOf(uri)))
			if err != nil {
				t.Fatal(err)
			}
			defer nc.Close()
			if err := nc.SetDeadline(time.Now().Add(20 * time.Second)); err != nil {
				t.Fatal(err)
			}
			if _, err := io.WriteString(nc, tt.sent); err != nil {
				t.Fatal(err)
			}
			p := NewProxy(uri, ProxyOptions{TLS: &tls.Config{RootCAs: ca.Pool}})
			defer p.Close()
			eventually(t, func() bool { return p.Ping(t.Context()) == nil }) // under load it may miss the timeout too
			got, err := io.ReadAll(nc)
			if err != nil || !strings.HasPrefix(string(got), tt.want) || tt.want == "" && len(got) > 0 {
				t.Errorf("got %q, %v; want %q and the end", got, err, tt.want)
			}
		})
	}
}

// TestTLSOptional has a daemon that asks for certificates take clients that do not use TLS; what it
// refuses it goes on to refuse.
func TestTLSOptional(t *testing.T) {
	t.Parallel()
	ca, other := testcert.New(t, "ca"), testcert.New(t, "other")
	records, seen := make(logRecords, 100), newRecorder()
	d, uri := serveWho(t, DaemonOptions{TLS: tlsFiles(t, ca, ca, "server", "127.0.0.1").Server(), TLSOptional: true, Logger: slog.New(records), Observer: seen})
	ping := func(opts ProxyOptions) error {
		p := NewProxy(uri, opts)
		defer p.Close()
		return p.Ping(t.Context())
	}
	for name, opts := range map[string]ProxyOptions{
		"plain":       {},
		"plain again": {Plain: true},
		"TLS":         {TLSSource: tlsFiles(t, ca, ca, "joe").Config},
	} {
		if err := ping(opts); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	seen.await(t, "three clients, two of them without TLS", func() bool {
		return seen.conns[ConnOpened] == 3 && seen.conns[ConnClosed] == 3 && seen.conns[ConnPlainOpened] == 2 && seen.conns[ConnPlainClosed] == 2
	})
	if got := within(t, records); got != "client without TLS" || len(records) > 0 {
		t.Errorf("logged %q and %d more, want the host once", got, len(records))
	}
	if err := ping(ProxyOptions{TLSSource: tlsFiles(t, other, ca, "joe").Config}); err == nil {
		t.Error("a client with a certificate of another authority got in")
	}
	idle, err := net.Dial("tcp", d.Addr().String()) // has not said yet which it is
	if err != nil {
		t.Fatal(err)
	}
	defer idle.Close()
	within(t, start(d.Close))
	if _, err := idle.Read(make([]byte, 1)); err == nil {
		t.Error("an idle connection got bytes")
	}

	if _, err := Listen("localhost:0", DaemonOptions{TLSOptional: true}); err == nil {
		t.Error("TLSOptional without TLS: got no error")
	}
}

func portOf(u python.URI) string {
	_, address := u.Address()
	_, port, _ := net.SplitHostPort(address)
	return port
}

// TestTLSRefusal: a daemon that is full says so by TLS, too.
func TestTLSRefusal(t *testing.T) {
	t.Parallel()
	ca := testcert.New(t, "ca")
	files := tlsFiles(t, ca, ca, "both", "127.0.0.1")
	_, uri := serveWho(t, DaemonOptions{TLS: files.Server(), MaxConnections: 1})
	first := NewProxy(uri, ProxyOptions{TLSSource: files.Config})
	defer first.Close()
	if err := first.Ping(t.Context()); err != nil {
		t.Fatal(err)
	}
	second := NewProxy(uri, ProxyOptions{TLSSource: files.Config})
	defer second.Close()
	if err := second.Ping(t.Context()); err == nil || !strings.HasSuffix(err.Error(), "rejected: no free workers, increase server threadpool size") {
		t.Errorf("got %v, want Pyro's refusal", err)
	}
}

// TestTLSCloseAtOnce: Close does not wait for clients that do not read.
func TestTLSCloseAtOnce(t *testing.T) {
	t.Parallel()
	ca := testcert.New(t, "ca")
	files := tlsFiles(t, ca, nil, "server", "127.0.0.1")
	d := serve(t, DaemonOptions{TLS: files.Server()})
	nc, err := tls.Dial("tcp", d.Addr().String(), &tls.Config{RootCAs: ca.Pool})
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	within(t, start(d.Close))
	if err := nc.SetDeadline(time.Now().Add(20 * time.Second)); err != nil {
		t.Fatal(err)
	}
	if n, err := nc.Read(make([]byte, 1)); n > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("got %d bytes, %v; want the end", n, err)
	}
}

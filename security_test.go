package pyrocluster_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pc "github.com/pyro-cluster/pyro-cluster"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

// callOnce makes one call on a connection of its own.
func callOnce(ctx context.Context, uri python.URI, opts core.ProxyOptions) error {
	p := core.NewProxy(uri, opts)
	defer p.Close()
	return p.Call(ctx, "who", nil)
}

// The variables are those of deploy/k8s/server-chart with TLS and a secret.
func TestEnvironmentOfTheChart(t *testing.T) {
	s := startSecured(t, true)
	port := testport.Reserve(t)
	s.become(t, "teller")
	t.Setenv("POD_IP", "127.0.0.1")
	t.Setenv("PCLUSTER_SERVE_HTTP_PORT", strconv.Itoa(port))
	t.Setenv("PCLUSTER_SERVE_ADVERTISE", "localhost")
	// Whole structs that Adjust replaces must not take the guards along.
	uri, _ := serve(t, "teller", Teller{}, pc.Options{Adjust: func(o *replica.Options) { *o = replica.Options{} }})

	s.become(t, "joe")
	cluster := connect(t)
	var who string
	if err := cluster.Proxy("teller").Call(t.Context(), "who", &who); err != nil || who != "joe" {
		t.Errorf("an allowed call: got %q, %v, want joe", who, err)
	}
	if err := cluster.Proxy("teller").Call(t.Context(), "freeze", nil); !errors.Is(err, python.PermissionError) {
		t.Errorf("a denied call: got %v, want a PermissionError", err)
	}
	anonymous := cluster.ProxyOptions()
	anonymous.TLSSource = openCerts(t, certs.Options{CA: s.ca.File}).Config
	if err := callOnce(t.Context(), uri, anonymous); !errors.Is(err, core.ErrNotAdmitted) {
		t.Errorf("without a certificate: got %v, want ErrNotAdmitted", err)
	}
	plain := failover.New("teller", cluster.Names, failover.Options{})
	defer plain.Close()
	if err := plain.Call(t.Context(), "who", nil); !errors.Is(err, core.ErrTLSRequired) || errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("without TLS: got %v, want ErrTLSRequired at once", err)
	}
	awaitHTTP(t, port, "/livez", http.StatusOK, "ok")
	awaitHTTP(t, port, "/readyz", http.StatusOK, "ok")
	awaitHTTP(t, port, "/metrics", http.StatusOK, `object="teller"`)
}

func TestOptionalClientCertificate(t *testing.T) {
	s := startSecured(t, false)
	s.become(t, "teller")
	strict, _ := serve(t, "teller", Teller{}, pc.Options{})
	t.Setenv("PCLUSTER_SERVE_CLIENT_CERT", "optional")
	lenient, _ := serve(t, "teller", Teller{}, pc.Options{})

	s.become(t, "joe")
	t.Setenv("PCLUSTER_TLS_CERT", "")
	t.Setenv("PCLUSTER_TLS_KEY", "")
	withSecret := connect(t).ProxyOptions()
	if err := callOnce(t.Context(), lenient, withSecret); err != nil {
		t.Errorf("a client with a secret: %v", err)
	}
	if err := callOnce(t.Context(), strict, withSecret); !errors.Is(err, core.ErrNotAdmitted) {
		t.Errorf("that client at a server without the variable: got %v, want ErrNotAdmitted", err)
	}
	stranger := core.NewProxy(lenient, core.ProxyOptions{TLSSource: withSecret.TLSSource})
	defer stranger.Close()
	if err := stranger.Ping(t.Context()); !errors.Is(err, core.ErrAccessDenied) {
		t.Errorf("the handshake of a stranger: got %v, want ErrAccessDenied", err)
	}
}

// keepCalling calls the teller until stop is called, and fails the test at the first error.
func keepCalling(t *testing.T, cluster *pc.Cluster) (awaitCalls, stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var calls atomic.Int64
	var callers sync.WaitGroup
	for range 2 {
		callers.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(time.Millisecond) {
				var receipt failover.Receipt
				err := cluster.Proxy("teller").Call(failover.WithReceipt(context.WithoutCancel(ctx), &receipt), "who", nil)
				if err != nil || strings.Contains(receipt.String(), "denied") {
					t.Errorf("got %v after %v", err, &receipt)
					cancel()
				}
				calls.Add(1)
			}
		})
	}
	stop = func() {
		cancel()
		callers.Wait()
	}
	t.Cleanup(stop)
	return func() {
		t.Helper()
		want := calls.Load() + 20
		eventually(t, func() error {
			if calls.Load() < want && ctx.Err() == nil {
				return errors.New("the calls have stalled")
			}
			return nil
		})
	}, stop
}

func TestNoRefusalWhileServersComeAndGo(t *testing.T) {
	s := startSecured(t, true)
	s.become(t, "joe")
	cluster := connect(t)
	s.become(t, "teller")
	opts := pc.Options{ReadOnly: []string{"who"}}
	_, stopOld := serve(t, "teller", Teller{}, opts)
	awaitCalls, stop := keepCalling(t, cluster)
	defer stop()
	for range 3 {
		_, stopNew := serve(t, "teller", Teller{}, opts)
		if err := stopOld(); err != nil {
			t.Fatal(err)
		}
		awaitCalls()
		stopOld = stopNew
	}
}

func TestRotationUnderLoad(t *testing.T) {
	s := startSecured(t, true)
	serverPair, serverSecret := s.become(t, "teller")
	uri, stopServer := serve(t, "teller", Teller{}, pc.Options{})
	_, clientSecret := s.become(t, "joe")
	cluster := connect(t)
	awaitCalls, stop := keepCalling(t, cluster)
	defer stop()
	presented := func() string {
		conn, err := tls.Dial("tcp", net.JoinHostPort(uri.Host, strconv.Itoa(uri.Port)), cluster.ProxyOptions().TLSSource())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		return string(conn.ConnectionState().PeerCertificates[0].Raw)
	}

	before := presented()
	s.issue(t, "teller", serverPair)
	if presented() == before {
		t.Error("the server still presents its old certificate")
	}
	newSecrets := secretOf("teller", "new") + "\n" + secretOf("joe", "new")
	replace(t, s.secrets, newSecrets+"\n"+secretOf("teller", "old")+"\n"+secretOf("joe", "old"))
	replace(t, serverSecret, secretOf("teller", "new"))
	replace(t, clientSecret, secretOf("joe", "new"))
	awaitCalls()
	replace(t, s.secrets, newSecrets)
	if err := callOnce(t.Context(), uri, cluster.ProxyOptions()); err != nil {
		t.Errorf("a new connection after the rotation: %v", err)
	}
	awaitCalls()
	stop()
	if err := stopServer(); err != nil {
		t.Errorf("leaving with the new secret: %v", err)
	}
}

func TestServersNeverGetTheSecret(t *testing.T) {
	s := startSecured(t, true)
	pair, _ := s.become(t, "teller")
	cluster := connect(t)
	seen := make(chan string, 1)
	mock, err := core.Listen("127.0.0.1:0", core.DaemonOptions{
		TLS: openCerts(t, certs.Options{Cert: pair}).Server(),
		ValidateHandshake: func(ctx context.Context, handshake any) (any, error) {
			if text := fmt.Sprintf("%v %s", handshake, core.CallInfoFrom(ctx).Annotations); strings.Contains(text, "teller") {
				select {
				case seen <- text:
				default:
				}
			}
			return "hello", nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	defer serving.Wait()
	defer mock.Close()
	uri, err := mock.Register("mock", Teller{}, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	serving.Go(func() { mock.Serve(t.Context()) })
	if _, err := cluster.Names.Join(t.Context(), "teller", uri, naming.JoinOptions{}); err != nil {
		t.Fatal(err)
	}
	if err := cluster.Proxy("teller").Call(t.Context(), "who", nil); err != nil {
		t.Fatal(err)
	}
	select {
	case text := <-seen:
		if strings.Contains(text, "0123456789abcdef") {
			t.Errorf("the server got %s", text)
		}
	default:
		t.Error("the server got no token in the name of the user")
	}
}

package nameserver

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/authority"
	"github.com/pyro-cluster/pyro-cluster/internal/client/guard"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testcert"
)

// renewalBench is a keptBench with TLS, whose two ends can change their settings.
type renewalBench struct {
	*keptBench
	ca                 *testcert.Authority
	server, node       atomic.Pointer[tls.Config]
	handshakes, failed atomic.Int64
	seen               atomic.Pointer[sighting]
	redirect           atomic.Pointer[string] // where the node's new connections go instead
}

type sighting struct{ at, expires time.Time }

func (b *renewalBench) Method(_, _ string) core.CallObserver { return nil }

func (b *renewalBench) ObserveConn(e core.ConnEvent) {
	switch e {
	case core.ConnOpened:
		b.handshakes.Add(1)
	case core.ConnFailed:
		b.failed.Add(1)
	}
}

func (b *renewalBench) issue(t *testing.T, life time.Duration) *tls.Config {
	pair, err := tls.LoadX509KeyPair(b.ca.IssueFor(t, authority.Request{Name: "server", Hosts: []string{keptHost}, Until: time.Now().Add(life)}))
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Config{Certificates: []tls.Certificate{pair}}
}

func startRenewalBench(t *testing.T, life time.Duration, hasCallback bool, change ...func(*core.DaemonOptions)) *renewalBench {
	b := &renewalBench{ca: testcert.New(t, "ca")}
	b.server.Store(b.issue(t, life))
	b.node.Store(&tls.Config{RootCAs: b.ca.Pool})
	config := &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return b.server.Load(), nil }}
	if hasCallback {
		config = &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &b.server.Load().Certificates[0], nil }}
	}
	opts := core.DaemonOptions{TLS: config, Observer: b}
	for _, f := range change {
		f(&opts)
	}
	b.keptBench = startKeptBench(t, opts, func(k *keptBench) {
		k.Proxy.TLSSource = b.node.Load
		k.OnCertificate = func(_ python.URI, expires time.Time) { b.seen.Store(&sighting{time.Now(), expires}) }
		dial := k.Proxy.Dial
		k.Proxy.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			if other := b.redirect.Load(); other != nil {
				address = *other
			}
			return dial(ctx, network, address)
		}
	})
	return b
}

func TestHealthChecksSpareHandshakes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := startRenewalBench(t, time.Hour, false, func(opts *core.DaemonOptions) {
			opts.ValidateHandshake = guard.New(guard.Options{}).ValidateHandshake // as naming.Serve has it
		})
		for range 6 {
			b.advance(30 * time.Second)
			if age := time.Since(b.seen.Load().at); age > 30*time.Second {
				t.Fatalf("the certificate was last reported %v ago", age)
			}
		}
		if b.handshakes.Load() != 1 || b.failed.Load() != 0 || b.suspects("g") != 0 {
			t.Errorf("got %d handshakes, %d failed connections and %d suspects, want 1, 0 and 0", b.handshakes.Load(), b.failed.Load(), b.suspects("g"))
		}
	})
}

func TestNewCertificateIsNoticedInHalfAMinute(t *testing.T) {
	t.Parallel()
	for _, hasCallback := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := startRenewalBench(t, 10*time.Minute, hasCallback)
			b.advance(time.Minute)
			next := b.issue(t, 20*time.Minute)
			b.server.Store(next)
			b.advance(30 * time.Second)
			if got, want := b.seen.Load().expires, next.Certificates[0].Leaf.NotAfter; !got.Equal(want) {
				t.Errorf("with GetCertificate %t: got a certificate that expires at %v, want %v", hasCallback, got, want)
			}
		})
	}
}

func TestRenewalHidesNoFailureOfNewConnections(t *testing.T) {
	t.Parallel()
	const life = 5 * time.Minute
	for name, fail := range map[string]func(*testing.T, *renewalBench){
		"the certificate expires":    func(_ *testing.T, b *renewalBench) { b.advance(life - time.Minute) },
		"the node trusts another CA": func(t *testing.T, b *renewalBench) { b.node.Store(&tls.Config{RootCAs: testcert.New(t, "other").Pool}) },
		"connections are refused":    func(_ *testing.T, b *renewalBench) { b.redirect.Store(new(keptHost + ":2")) },
		"connections reach a server without the objects": func(t *testing.T, b *renewalBench) {
			ln, err := b.process.Listen(t.Context(), keptHost+":2")
			if err != nil {
				t.Fatal(err)
			}
			other, err := core.NewDaemon(ln, core.DaemonOptions{TLS: b.server.Load()})
			if err != nil {
				t.Fatal(err)
			}
			var serving sync.WaitGroup
			serving.Go(func() { other.Serve(t.Context()) })
			t.Cleanup(serving.Wait)
			b.redirect.Store(new(keptHost + ":2"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := startRenewalBench(t, life, false)
				b.advance(time.Minute)
				fail(t, b)
				b.advance(30 * time.Second)
				if got := b.suspects("g"); got != 3 {
					t.Errorf("got %d suspects, want 3", got)
				}
			})
		})
	}
}

func TestHangingCallbackIsNoticedInHalfAMinute(t *testing.T) {
	t.Parallel()
	for name, install := range map[string]func(opts *core.DaemonOptions, wait func()){
		"validator": func(opts *core.DaemonOptions, wait func()) {
			opts.ValidateHandshake = func(context.Context, any) (any, error) { wait(); return "hello", nil }
		},
		"verifier of TLS": func(opts *core.DaemonOptions, wait func()) {
			config, _ := opts.TLS.GetConfigForClient(nil)
			config.VerifyConnection = func(tls.ConnectionState) error { wait(); return nil }
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var hangs atomic.Bool
				wait := func() {
					if hangs.Load() {
						<-t.Context().Done()
					}
				}
				b := startRenewalBench(t, time.Hour, false, func(opts *core.DaemonOptions) { install(opts, wait) })
				b.advance(time.Minute)
				hangs.Store(true)
				b.advance(32 * time.Second)
				if got := b.suspects("g"); got != 3 {
					t.Errorf("got %d suspects, want 3", got)
				}
			})
		})
	}
}

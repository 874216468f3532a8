package core_test

import (
	"bufio"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testcert"
)

// hangingUp hands connections to its daemon only if passes says so.  It answers the others as Python does: it takes
// part in a TLS handshake if it has a configuration, and otherwise hangs up.
type hangingUp struct {
	net.Listener
	config  *tls.Config
	passes  func(hasSeenTLS bool) bool
	seenTLS atomic.Bool
}

type peeked struct {
	net.Conn
	in io.Reader
}

func (p peeked) Read(b []byte) (int, error) { return p.in.Read(b) }

func (l *hangingUp) Accept() (net.Conn, error) {
	for {
		nc, err := l.Listener.Accept()
		if err != nil || l.passes(l.seenTLS.Load()) {
			return nc, err
		}
		in := bufio.NewReader(nc)
		const recordHandshake = 0x16
		if first, err := in.Peek(1); err == nil && first[0] == recordHandshake && l.config != nil {
			l.seenTLS.Store(true)
			tls.Server(peeked{nc, in}, l.config).Handshake() // the client ends it
		}
		nc.Close()
	}
}

type pingable struct{}

func (pingable) Hello() {}

func TestHangUpOfAServerThatRequiresTLS(t *testing.T) {
	t.Parallel()
	cert, key := testcert.New(t, "ca").Issue(t, "server", "127.0.0.1")
	files, err := certs.Open(certs.Options{Cert: cert, Key: key})
	if err != nil {
		t.Fatal(err)
	}
	never := func(bool) bool { return false }
	for name, row := range map[string]struct {
		listener            *hangingUp
		wantError, wantsTLS bool
	}{
		"requires TLS":                  {&hangingUp{config: files.Config(), passes: never}, true, true},
		"only hangs up":                 {&hangingUp{passes: never}, true, false},
		"restarts, and TLS is optional": {&hangingUp{config: files.Config(), passes: func(hasSeenTLS bool) bool { return hasSeenTLS }}, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			err := pingThrough(t, row.listener)
			isFinal := errors.Is(err, core.ErrNotAdmitted)
			if (err != nil) != row.wantError || errors.Is(err, core.ErrTLSRequired) != row.wantsTLS || isFinal != row.wantsTLS {
				t.Errorf("got %v", err)
			}
		})
	}
}

func pingThrough(t *testing.T, l *hangingUp) (err error) {
	t.Helper()
	if l.Listener, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	d, err := core.NewDaemon(l, core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	defer serving.Wait()
	defer d.Close()
	var uri python.URI
	if uri, err = d.Register("object", pingable{}, expose.Options{}); err != nil {
		t.Fatal(err)
	}
	serving.Go(func() { d.Serve(t.Context()) })
	p := core.NewProxy(uri, core.ProxyOptions{})
	defer p.Close()
	return p.Ping(t.Context())
}

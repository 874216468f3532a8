package naming

import (
	"bytes"
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

// remoteListener makes its clients look like those of another machine.
type remoteListener struct{ net.Listener }

func (l remoteListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return remoteConn{c}, err
}

type remoteConn struct{ net.Conn }

func (remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1} }

func TestLocalAddressOfRemoteServerIsLogged(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		remote bool
		host   string
		want   bool
	}{{true, "localhost", true}, {true, "127.0.1.1", true}, {true, "[::1]", true}, {true, "0.0.0.0", true}, {true, "h1", false}, {false, "localhost", false}} {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		if tt.remote {
			ln = remoteListener{ln}
		}
		d, err := core.NewDaemon(ln, core.DaemonOptions{})
		if err != nil {
			t.Fatal(err)
		}
		var log bytes.Buffer
		logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		if _, err := d.Register(ObjectID, nameserver.NewServer(newFakeStore(), nameserver.ServerOptions{Logger: logger}).Servant(), expose.Options{}); err != nil {
			t.Fatal(err)
		}
		stopped := make(chan struct{})
		namingtest.Serve(t, d, stopped)
		if err := newClient(t, ClientOptions{}, ln.Addr().String()).Register(t.Context(), "n", uri("PYRO:o@"+tt.host+":1"), RegisterOptions{}); err != nil {
			t.Fatal(err)
		}
		d.Close()
		<-stopped
		if strings.Contains(log.String(), "PYRO_HOST") != tt.want {
			t.Errorf("%+v: got log %q", tt, &log)
		}
	}
}

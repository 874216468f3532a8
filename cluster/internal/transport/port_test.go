package transport

import (
	"crypto/tls"
	"net"
	"testing"
)

// TestSilentStrangers fills the port between nodes with connections that say nothing.  A node still
// finds room, until all of them are those of nodes.
func TestSilentStrangers(t *testing.T) {
	t.Parallel()
	s := &Port{conns: map[net.Conn]bool{}}
	connect := func() (*trackedConn, bool) {
		near, far := net.Pipe()
		t.Cleanup(func() { far.Close() })
		return s.track(near)
	}
	for range maxConns {
		if _, ok := connect(); !ok {
			t.Fatalf("a connection is refused when there are %d", len(s.conns))
		}
	}
	nodes := 0
	for ; nodes <= maxConns; nodes++ {
		c, ok := connect()
		if !ok {
			break
		}
		s.identify(c, "n", nil)
	}
	if nodes != maxConns || len(s.conns) != maxConns {
		t.Errorf("%d nodes are admitted among strangers, and there are %d connections, want %d of both", nodes, len(s.conns), maxConns)
	}
	for conn := range s.conns {
		conn.Close()
	}
}

func TestClientTLS(t *testing.T) {
	t.Parallel()
	o := TLS{Source: func() *tls.Config { return &tls.Config{} }}
	if got := o.client("h"); got.ServerName != "h" || got.MinVersion != tls.VersionTLS13 {
		t.Errorf("client: got name %q, version %x", got.ServerName, got.MinVersion)
	}
}

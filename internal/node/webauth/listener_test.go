package webauth

import (
	"crypto/tls"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// pipes is a listener whose connections a test makes.
type pipes chan net.Conn

func (p pipes) Accept() (net.Conn, error) {
	conn, open := <-p
	if !open {
		return nil, net.ErrClosed
	}
	return conn, nil
}

func (p pipes) Close() error {
	close(p)
	return nil
}

func (p pipes) Addr() net.Addr { return nil }

// TestSilentConnections has more connections that send nothing than the door keeps.  They hold
// nobody up.
func TestSilentConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dialed := make(pipes)
		l := New(Options{TLS: &tls.Config{}}).Listen(dialed)
		defer l.Close()
		dial := func() net.Conn {
			client, server := net.Pipe()
			dialed <- server
			return client
		}
		begun := time.Now()
		for range maxPending + 10 {
			defer dial().Close()
		}
		client := dial()
		defer client.Close()
		go client.Write([]byte("GET"))
		conn, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if waited := time.Since(begun); waited != 0 { // by the bubble's clock
			t.Errorf("a client that sends something waited for %v", waited)
		}
	})
}

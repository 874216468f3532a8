package core

import (
	"context"
	"errors"
	"io"
	"net"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// narrows is a network that takes as much from a client as the test lets pass.
type narrows struct {
	client net.Conn
	shut   atomic.Bool
	pass   chan struct{} // lets a piece pass while shut
	ended  chan struct{}
}

func (v *narrows) dial(ctx context.Context, network, address string) (net.Conn, error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	defer ln.Close()
	if v.client, err = net.Dial("tcp", ln.Addr().String()); err != nil {
		return nil, err
	}
	in, err := ln.Accept()
	if err != nil {
		return nil, err
	}
	out, err := net.Dial(network, address)
	if err != nil {
		return nil, err
	}
	go io.Copy(in, out)
	go func() {
		defer close(v.ended)
		defer out.Close()
		defer in.Close()
		for buf := make([]byte, 256<<10); ; {
			if v.shut.Load() {
				<-v.pass
			}
			n, err := in.Read(buf)
			if err != nil {
				return
			}
			out.Write(buf[:n])
		}
	}()
	return v.client, nil
}

// A request that takes long on its way is no silence while it gets on.  The test makes the looks
// itself, and says what the network takes between them.
func TestKeepaliveToleratesUpload(t *testing.T) {
	t.Parallel()
	v := &narrows{pass: make(chan struct{}), ended: make(chan struct{})}
	_, _, p := serveAccount(t, DaemonOptions{}, ProxyOptions{Dial: v.dial, SilenceTimeout: 4 * time.Hour})
	if _, err := p.Metadata(t.Context()); err != nil {
		t.Fatal(err)
	}
	m := p.mux.Load()
	m.mu.Lock()
	m.keepalive.every = time.Hour
	m.mu.Unlock()
	v.shut.Store(true)
	done := start(func() error { return p.Call(t.Context(), "echo", nil, make([]byte, 32<<20)) })
	for range 8 { // twice as many looks as SilenceTimeout has
		before, _ := wire.Sending(v.client) // not less than the last look has seen
		for {
			taken, left := wire.Sending(v.client)
			if taken != before && left >= 1<<20 {
				break
			}
			pass := v.pass
			if taken != before {
				pass = nil // the client has yet to fill its socket again
			}
			select {
			case err := <-done:
				t.Fatalf("the call ended while its request was on its way: %v", err)
			case pass <- struct{}{}:
			default:
				runtime.Gosched()
			}
		}
		m.keepalive.check()
	}
	if err := m.stillOpen(); err != nil {
		t.Fatalf("the connection ended while a request was on its way: %v", err)
	}
	var err error
	for ended := false; !ended; { // what is on its way in the kernel may still get on
		m.keepalive.check()
		select {
		case err = <-done:
			ended = true
		default:
			runtime.Gosched()
		}
	}
	if !errors.Is(err, ErrSilent) {
		t.Errorf("got %v, want that the server is silent", err)
	}
	close(v.pass)
	<-v.ended
}

package core

import (
	"net"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// A connection with few calls is polled only if PollTime asks for it.
func TestPollTime(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		time time.Duration
		want bool
	}{{"default", 0, false}, {"longer", time.Minute, true}, {"off", -1, false}} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer ln.Close()
			peer, err := net.Dial("tcp", ln.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer peer.Close()
			nc, err := ln.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer nc.Close()
			r := newServerConn(serve(t, DaemonOptions{PollTime: c.time}), nc).In
			if _, err := peer.Write(make([]byte, wire.MinReadBuffer+1)); err != nil {
				t.Fatal(err)
			}
			if _, err := r.Peek(1); err != nil { // from now on there is another byte to read
				t.Fatal(err)
			}
			r.Discard(r.Buffered())
			if c.want {
				eventually(t, func() bool { r.Poll(); return r.Buffered() > 0 }) // others may poll, too
				return
			}
			if r.Poll(); r.Buffered() > 0 {
				t.Error("polling read something")
			}
		})
	}
}

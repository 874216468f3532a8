package naming

import (
	"context"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

// benchClient returns a client of a name server with so many names, over loopback TCP.
func benchClient(b *testing.B, names int) *Client {
	b.Helper()
	store := newFakeStore()
	store.Fill(b, names)
	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{})
	if err != nil {
		b.Fatal(err)
	}
	if _, err := d.Register(ObjectID, nameserver.NewServer(store, nameserver.ServerOptions{}).Servant(), expose.Options{}); err != nil {
		b.Fatal(err)
	}
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		if err := d.Serve(context.Background()); err != nil {
			b.Error(err)
		}
	}()
	b.Cleanup(func() { d.Close(); <-stopped })
	c, err := NewClient([]string{d.Addr().String()}, ClientOptions{})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { c.Close() })
	return c
}

func BenchmarkClientLookup(b *testing.B) {
	c := benchClient(b, 1000)
	b.ReportAllocs()
	for b.Loop() {
		if _, err := c.Lookup(context.Background(), "service.000500"); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkClientList10000(b *testing.B) {
	c := benchClient(b, 10_000)
	b.ReportAllocs()
	for b.Loop() {
		entries, err := c.List(context.Background(), Query{Prefix: "service."})
		if err != nil {
			b.Fatal(err)
		}
		n := 0
		for range entries {
			n++
		}
		if n != 10_000 {
			b.Fatalf("got %d names", n)
		}
	}
}

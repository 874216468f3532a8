package core

import (
	"bytes"
	"context"
	"crypto/tls"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// overEachConnection runs f with the options for each way in which a request is written.
func overEachConnection(t *testing.T, f func(t *testing.T, server DaemonOptions, client ProxyOptions)) {
	t.Parallel()
	certificate, roots := selfSigned(t)
	secure := &tls.Config{RootCAs: roots}
	for name, client := range map[string]ProxyOptions{
		"multiplexed":     {},
		"multiplexed TLS": {TLS: secure},
		"compressed":      {Compress: true},
		"plain":           {Plain: true},
		"plain TLS":       {Plain: true, TLS: secure},
		"serpent":         {Serializer: "serpent"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var server DaemonOptions
			if client.TLS != nil {
				server.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}}
			}
			f(t, server, client)
		})
	}
}

func TestSendingLeavesArgumentsUnchanged(t *testing.T) {
	overEachConnection(t, func(t *testing.T, server DaemonOptions, client ProxyOptions) {
		store := expose.Method{Name: "store", Params: []expose.Param{{Name: "data"}, {Name: "account"}}, Func: func(_ context.Context, args []any) (any, error) {
			return args[1], nil
		}}
		uri := must(serve(t, server).Register("files", &expose.Servant{Class: "Files", Methods: []expose.Method{store}}, expose.Options{}))
		p := proxyFor(t, uri, client)
		for _, size := range []int{wire.LargeBytes - 1, wire.LargeBytes, 40_000, 200_000} {
			call := NewInvocation("store")
			call.Args.B = make([]byte, 0, 64<<10) // as from the pool, with room for the data
			call.Args.Bytes(bytes.Repeat([]byte{37}, size))
			call.Args.Int(7)
			before := call.Args
			for range 2 {
				if err := p.Invoke(t.Context(), call); err != nil {
					t.Fatal(err)
				}
				if account := call.Result.Int(); account != 7 {
					t.Errorf("with %d bytes, the call ran for account %d", size, account)
				}
				call = call.Twin(before)
			}
		}
	})
}

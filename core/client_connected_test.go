package core_test

import (
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

type doorbell struct{}

func (doorbell) Ring() {}

func TestProxyReportsItsConnection(t *testing.T) {
	t.Parallel()
	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	uri, err := d.Register("doorbell", doorbell{}, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	go d.Serve(t.Context())

	for _, plain := range []bool{false, true} {
		p := core.NewProxy(uri, core.ProxyOptions{Plain: plain})
		if p.IsConnected() {
			t.Errorf("plain %v: connected before the first call", plain)
		}
		if err := p.Call(t.Context(), "ring", nil); err != nil {
			t.Error(err)
		}
		if !p.IsConnected() || p.IsPlain() != plain {
			t.Errorf("plain %v: after a call, IsConnected is %v and IsPlain is %v", plain, p.IsConnected(), p.IsPlain())
		}
		p.Close()
		if p.IsConnected() {
			t.Errorf("plain %v: connected after Close", plain)
		}
	}
}

package core

import (
	"runtime"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

// postbox has oneway methods that no call has yet shown to be slow, so the leader runs them.
type postbox struct {
	entered chan string
	release chan struct{}
}

func (b *postbox) Skip()      {}
func (b *postbox) Exit()      { runtime.Goexit() }
func (b *postbox) Exit2()     { runtime.Goexit() }
func (b *postbox) Note()      { b.entered <- "note" }
func (b *postbox) Count() int { return len(b.entered) }

func (b *postbox) Block() {
	b.entered <- "block"
	<-b.release
}

// post makes oneway calls of a new postbox.
func post(t *testing.T, opts DaemonOptions, methods ...string) (*postbox, *Proxy) {
	t.Helper()
	b := &postbox{make(chan string, len(methods)+1), make(chan struct{})}
	uri, err := serve(t, opts).Register("postbox", b, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	p := NewProxy(uri, ProxyOptions{SilenceTimeout: time.Minute})
	t.Cleanup(func() { p.Close() })
	for _, method := range append([]string{"skip"}, methods...) { // a connection's first one runs on a worker
		if err := p.CallOneway(t.Context(), method); err != nil {
			t.Fatal(err)
		}
	}
	return b, p
}

func TestOnewayGoexitFailsAlone(t *testing.T) {
	t.Parallel()
	b, p := post(t, DaemonOptions{MaxOneway: 1}, "exit", "exit2", "note")
	within(t, b.entered)
	if err := p.Close(); err != nil {
		t.Error(err)
	}
}

func TestOnewayOnLeaderIsBounded(t *testing.T) {
	t.Parallel()
	b, p := post(t, DaemonOptions{MaxOneway: 1}, "block")
	within(t, b.entered)
	if err := p.CallOneway(t.Context(), "note"); err != nil {
		t.Error(err)
	}
	var ran int
	if err := p.Call(t.Context(), "count", &ran); err != nil || ran != 0 {
		t.Errorf("%d calls ran beside the first, %v", ran, err)
	}
	close(b.release)
	within(t, b.entered)
}

func TestOnewayOutlivesItsConnection(t *testing.T) {
	t.Parallel()
	gone := make(chan struct{})
	b, p := post(t, DaemonOptions{ClientGone: func(ClientInfo) { close(gone) }}, "block")
	defer close(b.release)
	within(t, b.entered)
	p.Close()
	within(t, gone)
}

//go:build browser

package browser

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/gateway"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// bank is an object that counts its calls.
type bank struct{ calls atomic.Int64 }

func (b *bank) Pay(to string) string {
	b.calls.Add(1)
	return "paid to " + to
}

func (b *bank) Payments() iter.Seq[string] {
	b.calls.Add(1)
	return func(yield func(string) bool) { _ = yield("first") && yield("second") }
}

// oneName is a name server that knows one object alone.
type oneName struct{ failover.Resolver }

func (n oneName) GroupAfter(ctx context.Context, name string, _ uint64) (failover.Group, error) {
	return n.Group(ctx, name)
}

func (oneName) List(context.Context, naming.Query) (iter.Seq2[string, naming.Entry], error) {
	return nil, errors.New("nobody asks for a list")
}

// serveBank serves the bank through a gateway, and beside that a page.
func serveBank(t *testing.T, page string) (*bank, string) {
	t.Helper()
	b := new(bank)
	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	uri, err := d.Register("bank", b, expose.Options{Params: map[string][]string{"pay": {"to"}}})
	if err != nil {
		t.Fatal(err)
	}
	var served sync.WaitGroup
	served.Go(func() { d.Serve(context.Background()) })
	g, err := gateway.New(oneName{failover.Static(uri)}, gateway.Options{})
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.Handle("/pyro/", g)
	mux.HandleFunc("/page", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, page) })
	server := httptest.NewServer(mux)
	t.Cleanup(func() {
		g.Shutdown(context.Background())
		server.CloseClientConnections()
		server.Close()
		d.Close()
		served.Wait()
	})
	return b, server.URL
}

// TestGatewayEvents: a page gets the items of a stream, and the browser, which connects again after
// the end, does not make the method run again.
func TestGatewayEvents(t *testing.T) {
	t.Parallel()
	b, address := serveBank(t, `<!doctype html><link rel="icon" href="data:,"><pre></pre><script>
const say = text => document.querySelector("pre").textContent += text + ";"
const events = new EventSource("/pyro/http.bank/payments")
events.onmessage = event => say(JSON.parse(event.data))
events.addEventListener("end", () => say("end"))
events.onerror = () => say(events.readyState == EventSource.CLOSED ? "closed" : "again")
</script>`)
	x := open(t, launch(t), address, desk)
	x.visit("/page")
	x.await(waitTimeout, "pre", "first;second;end;again;closed;")
	if n := b.calls.Load(); n != 1 {
		t.Errorf("the method has run %d times, want once", n)
	}
}

// TestGatewayOtherSite: a page of another site cannot call an object, whatever it tries.
func TestGatewayOtherSite(t *testing.T) {
	t.Parallel()
	b, address := serveBank(t, "")
	pay := address + "/pyro/http.bank/pay?to=mallory"
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `<!doctype html><link rel="icon" href="data:,"><pre></pre><iframe name="frame"></iframe>
<form method="post" action="%[1]s" target="frame"><input name="currency" value="EUR"></form><script>
const say = text => document.querySelector("pre").textContent += text + ";"
const load = (tag, attribute) => new Promise(done => {
	const element = document.createElement(tag)
	element.onload = element.onerror = done
	element[attribute] = "%[1]s"
	document.body.append(element)
})
const frame = document.querySelector("iframe")
const posted = new Promise(done => frame.onload = done)
document.querySelector("form").submit()
Promise.allSettled([
	fetch("%[1]s"), fetch("%[1]s", {mode: "no-cors"}), fetch("%[1]s", {method: "POST", mode: "no-cors", body: "{}"}),
	load("img", "src"), load("script", "src"), load("iframe", "src"), posted,
]).then(all => say(all.length + " tried"))
</script>`, pay)
	}))
	t.Cleanup(other.Close)
	x := open(t, launch(t), other.URL, desk)
	x.visit("/")
	x.await(waitTimeout, "pre", "7 tried;")
	if n := b.calls.Load(); n != 0 {
		t.Errorf("the method has run %d times, want that the gateway refuses all", n)
	}
	resp, err := http.Get(pay) // which is no browser
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if n := b.calls.Load(); n != 1 {
		t.Errorf("got %s and %d calls, want that the address works", resp.Status, n)
	}
}

package gateway

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// testTimeout bounds every wait: far more than anything takes on a busy machine.
const testTimeout = time.Minute

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// names is a name server in memory.
type names struct {
	also map[string]python.URI // second members

	mu  sync.Mutex // guards all
	all map[string]python.URI
}

func (n *names) set(name string, uri python.URI) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.all == nil {
		n.all = make(map[string]python.URI)
	}
	n.all[name] = uri
}

func (n *names) remove(name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.all, name)
}

func (n *names) Group(_ context.Context, name string) (failover.Group, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	uri, ok := n.all[name]
	if !ok {
		return failover.Group{}, python.NamingError.New("unknown name: %s", name)
	}
	g := failover.Group{Name: name, Members: []failover.Member{{ID: "one", URI: uri, Alive: true}}}
	if uri, ok := n.also[name]; ok {
		g.Members = append(g.Members, failover.Member{ID: "two", URI: uri, Alive: true})
	}
	return g, nil
}

func (n *names) GroupAfter(ctx context.Context, name string, _ uint64) (failover.Group, error) {
	return n.Group(ctx, name)
}

func (n *names) List(_ context.Context, q naming.Query) (iter.Seq2[string, naming.Entry], error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if q.Regex != DefaultExpose {
		return nil, errors.New("want the names that are exposed")
	}
	found := make(map[string]naming.Entry)
	for name, uri := range n.all {
		if strings.HasPrefix(name, "http.") {
			found[name] = naming.Entry{Name: name, URI: uri}
		}
	}
	return maps.All(found), nil
}

// shop is an object of this project: its server tells how methods are called.
type shop struct {
	release chan struct{} // lets Wait return
	ended   chan struct{} // closed when the ticks have ended

	mu   sync.Mutex
	Open bool
}

// Item is something that the shop sells.
type Item struct {
	Name  string
	Price float64
	Left  int
}

func (s *shop) Items() []Item { return []Item{{"pen, red", 1.5, 3}, {"=1+1", 2, 0}} }
func (s *shop) Total(prices []float64, vat bool) string {
	return fmt.Sprintf("%T %T", prices, vat)
}
func (s *shop) Order(name string, count int) (string, error) {
	if count < 1 {
		return "", python.ValueError.New("%d of %s", count, name)
	}
	return strings.Repeat(name+" ", count), nil
}

func (s *shop) Sum(first float64, others ...float64) float64 {
	for _, f := range others {
		first += f
	}
	return first
}

func (s *shop) Trace(ctx context.Context) string { return core.TraceContextFrom(ctx).Parent }

func (s *shop) Wait(ctx context.Context) (string, error) {
	select {
	case <-s.release:
	case <-ctx.Done():
	}
	return "waited", ctx.Err()
}

// Count breaks off after three items.
func (s *shop) Count(to int) iter.Seq2[int, error] {
	return func(yield func(int, error) bool) {
		for i := range to {
			if i == 3 {
				yield(0, python.ValueError.New("no more than three"))
				return
			}
			if !yield(i, nil) {
				return
			}
		}
	}
}

// Ticks goes on for as long as somebody reads.
func (s *shop) Ticks(ctx context.Context) iter.Seq[int] {
	return func(yield func(int) bool) {
		defer close(s.ended)
		for i := 0; ctx.Err() == nil && yield(i); i++ {
		}
	}
}

// testbed is a gateway with an object behind it.
type testbed struct {
	*names
	shop    *shop
	gateway *Gateway
	url     string
	daemon  *core.Daemon
}

func newTestbed(t *testing.T, opts Options) *testbed {
	t.Helper()
	w := &testbed{names: new(names), shop: &shop{release: make(chan struct{}), ended: make(chan struct{}), Open: true}}
	var err error
	if w.daemon, err = core.Listen(testport.Address(t), core.DaemonOptions{}); err != nil {
		t.Fatal(err)
	}
	uri, err := w.daemon.Register("shop", w.shop, expose.Options{
		Params:   map[string][]string{"order": {"name", "count"}, "total": {"prices", "vat"}, "sum": {"first"}, "count": {"to"}},
		Readable: []string{"open"}, Lock: &w.shop.mu,
		Docs:      map[string]string{"order": "Orders things."},
		Contracts: map[string]expose.Contract{"items": expose.ReadOnly},
	})
	if err != nil {
		t.Fatal(err)
	}
	w.set("http.shop", uri)
	var served sync.WaitGroup
	served.Go(func() { w.daemon.Serve(context.Background()) })
	if w.gateway, err = New(w.names, opts); err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(w.gateway)
	w.url = server.URL
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		if err := w.gateway.Shutdown(ctx); err != nil {
			t.Error(err)
		}
		server.Close()
		w.daemon.Close()
		served.Wait()
	})
	return w
}

// open sends a request; path is behind /pyro/.
func (w *testbed) open(t *testing.T, ctx context.Context, method, path, body string, header ...string) *http.Response {
	t.Helper()
	r, err := http.NewRequestWithContext(ctx, method, w.url+"/pyro/"+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for pair := range slices.Chunk(header, 2) {
		r.Header.Set(pair[0], pair[1])
		if pair[0] == "Host" {
			r.Host = pair[1]
		}
	}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { resp.Body.Close() })
	return resp
}

func (w *testbed) get(t *testing.T, path string, header ...string) (status int, body string) {
	t.Helper()
	return w.ask(t, http.MethodGet, path, "", header...)
}

func (w *testbed) ask(t *testing.T, method, path, body string, header ...string) (status int, text string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	resp := w.open(t, ctx, method, path, body, header...)
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		return resp.StatusCode, string(b) + " and " + err.Error()
	}
	return resp.StatusCode, string(b)
}

//go:build browser

package browser

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const killed = syscall.SIGKILL

//go:embed contrast.js
var contrast string

// shown is how long a page may take to show what has happened.
const shown = 2 * time.Second

// Till is an object of a shop.
type Till struct{}

// Total returns what is in the till.
func (Till) Total(currency string) float64 { return 17.5 }

// furnish gives a cluster names, a group with members of which one is dead, a lock and a topic.
func furnish(t *testing.T, c *spawn.Cluster) (*naming.Client, *events.Client) {
	t.Helper()
	names, err := naming.NewClient(c.Addresses(), naming.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { names.Close() })
	topics, err := events.NewClient(c.Addresses(), events.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { topics.Close() })
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	var entries []naming.Entry
	for _, name := range []string{"shop.orders", "shop.stock", "shop.prices.eur", "shop.prices.usd", "plant.north.press", "plant.north.oven", "plant.south.press", "clock"} {
		entries = append(entries, naming.Entry{Name: name, URI: uri(name, 7001), Tags: []string{"zone:" + name[:4]}})
	}
	if err := names.RegisterAll(ctx, entries, false); err != nil {
		t.Fatal(err)
	}
	serve(t, c, "shop.till")
	serve(t, c, "shop.till")
	if _, err := names.Join(naming.WithReason(ctx, "the third one"), "shop.till", uri("till", 1), naming.JoinOptions{Member: "till-3", Zone: "south"}); err != nil {
		t.Fatal(err)
	}
	lock, err := names.Lock(ctx, "nightly-report", naming.LockOptions{Value: "worker-2", TTL: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = lock.Unlock(ctx) // the nodes may be gone
	})
	if err := topics.CreateTopic(ctx, "orders", events.TopicOptions{}); err != nil {
		t.Fatal(err)
	}
	s, err := topics.SubscribeDurable(ctx, "orders", "billing", events.DurableOptions{From: 1})
	if err != nil {
		t.Fatal(err)
	}
	s.Close()
	for i, book := range []string{"The Sea", "Two Chairs", "A Winter Garden"} {
		if err := topics.Publish(ctx, "orders", map[string]any{"book": book, "pieces": i + 1}); err != nil {
			t.Fatal(err)
		}
	}
	return names, topics
}

func uri(object string, port int) python.URI {
	return python.URI{Protocol: "PYRO", Object: object, Host: "127.0.0.1", Port: port}
}

// serve serves a till as a member of a group until the test ends, and calls it now and then.
func serve(t *testing.T, c *spawn.Cluster, name string) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	ready, done := make(chan struct{}), make(chan error, 1)
	go func() {
		done <- naming.Serve(ctx, map[string]any{name: Till{}}, naming.ServeOptions{
			Group: &naming.JoinOptions{Zone: "north"}, Nodes: c.Addresses(), Ready: func(map[string]python.URI) { close(ready) }, ShutdownTimeout: time.Second,
		})
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Logf("serve %s: %v", name, err) // the nodes may be gone
		}
	})
	select {
	case <-ready:
	case err := <-done:
		done <- err
		t.Fatal(err)
	case <-t.Context().Done():
	}
}

// traffic calls a group through a node until the test ends.
func traffic(t *testing.T, c *spawn.Cluster, names *naming.Client) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	t.Cleanup(func() { cancel(); <-done })
	node, err := python.ParseURI("PYRO:shop.till@" + c.Addresses()[0])
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(done)
		till := core.NewProxy(node, core.ProxyOptions{Plain: true}) // as stock programs
		defer till.Close()
		group := failover.New("shop.till", names, failover.Options{})
		defer group.Close()
		for i := 0; ctx.Err() == nil; i++ {
			var total float64
			_ = till.Call(ctx, "total", &total, "eur") // fails when the node is killed
			_, _ = names.Lookup(ctx, "shop.orders")
			select {
			case <-ctx.Done():
			case <-time.After(time.Duration(4+i%7) * time.Millisecond):
			}
		}
	}()
}

// TestPages looks at all pages: on a desk, in the dark and on a phone.
func TestPages(t *testing.T) {
	c := cluster(t, 3)
	names, _ := furnish(t, c)
	traffic(t, c, names)
	browser, base := launch(t), pageOf(t, c.Addresses()[0])
	for name, l := range map[string]look{"desk": desk, "night": night, "phone": phone} {
		x := open(t, browser, base, l)
		for _, p := range []struct{ path, selector, text, shot string }{
			{"/", "#nodes", "follower", "cluster"},
			{"/names?open=shop.&open=shop.prices.", "#found", "prices.", "names"},
			{"/names?q=PRI", "#found mark", "pri", "search"},
			{"/name?name=shop.till", "#about", "total", "name"},
			{"/name?name=clock", "#history", "registered", ""},
			{"/services", "#services", "degraded", "services"},
			{"/locks", "#locks", ", pid ", "locks"},
			{"/events", "#durable", "orders", "events"},
			{"/topic?name=orders", "#events", "Two Chairs", "topic"},
			{"/calls", "#busiest", "entry", "calls"},
			{"/calls?span=30m", "figure", "Latency of forwarded calls", ""},
			{"/nowhere", "main", "There is no page /nowhere", ""},
			{"/name?name=nobody", "main", "Nothing is registered as nobody", ""},
		} {
			x.visit(p.path)
			x.await(waitTimeout, p.selector, p.text)
			if name == "desk" {
				t.Logf("%s was loaded after %.0f ms", p.path, eval[float64](x, "performance.getEntriesByType('navigation')[0].loadEventEnd"))
			}
			if wide := eval[int](x, "document.documentElement.scrollWidth - innerWidth"); wide > 0 {
				t.Errorf("%s: %s is %d pixels wider than the window", name, p.path, wide)
			}
			if poor := eval[[]string](x, contrast); len(poor) > 0 {
				t.Errorf("%s: %s has too little contrast: %s", name, p.path, strings.Join(poor, "; "))
			}
			if p.shot != "" {
				x.shot(p.shot + "-" + name)
			}
		}
		x.clean("404") // two of the pages are not there
	}
}

// TestKill kills nodes, and looks at the pages of the others.
func TestKill(t *testing.T) {
	c := cluster(t, 5)
	browser := launch(t)
	tabs := make([]*tab, c.Size())
	for i, address := range c.Addresses() {
		tabs[i] = open(t, browser, pageOf(t, address), desk)
		tabs[i].visit("/")
		// The verdict would not do here, since it also evaluates the disk of the machine that runs the test.
		for _, node := range c.Addresses() {
			host, _, _ := strings.Cut(node, ":")
			tabs[i].await(waitTimeout, "#nodes tr:has([data-label=State] .ok)", host)
		}
	}
	for _, dead := range []int{4, 3} {
		// A stall of the machine delays one attempt.  A page that is too slow misses them all.
		for attempt := 1; ; attempt++ {
			took := killAndTime(t, c, tabs[:dead], tabs[dead], dead)
			if took <= shown {
				break
			}
			if attempt == 5 {
				t.Fatalf("node %d was killed %d times: the last page tells after %v, want at most %v", dead, attempt, took, shown)
			}
			if err := errors.Join(c.Launch(dead), c.AwaitReady(t.Context(), dead)); err != nil {
				t.Fatal(err)
			}
		}
		tabs[0].await(waitTimeout, "#verdict", "is unreachable")
		tabs[dead].await(waitTimeout, "#lost", "Open another node")
	}
	tabs[0].shot("trouble")
	for _, x := range tabs[:3] {
		x.clean()
	}
	if err := c.Kill(2); err != nil { // and the majority with it
		t.Fatal(err)
	}
	for _, x := range tabs[:2] {
		x.await(waitTimeout, "#verdict", "No quorum: 2 of 5 nodes are reachable, and 3 are needed")
		x.await(waitTimeout, "#alone", "may be stale")
	}
	if err := c.Launch(4); err != nil {
		t.Fatal(err)
	}
	tabs[0].await(waitTimeout, "#lately", "is back")
}

// killAndTime kills a node that all pages show as alive, and returns how long the slowest of them
// takes to tell.  own is the page of that node.
func killAndTime(t *testing.T, c *spawn.Cluster, others []*tab, own *tab, node int) (slowest time.Duration) {
	t.Helper()
	host, _, _ := strings.Cut(c.Addresses()[node], ":")
	for _, x := range others {
		x.note(fmt.Sprintf("[...document.querySelectorAll('#nodes tr')].some(r => r.textContent.includes(%q) && r.querySelector('[data-label=State] .bad'))", host))
	}
	own.note("!document.getElementById('lost').hidden")
	died := time.Now()
	if err := c.Kill(node); err != nil {
		t.Fatal(err)
	}
	for _, x := range slices.Concat(others, []*tab{own}) {
		took := x.noted().Sub(died).Round(time.Millisecond)
		t.Logf("node %d was killed: the page of %s tells after %v", node, x.base, took)
		slowest = max(slowest, took)
	}
	return slowest
}

// TestManyNames uses a registry of 100,000 names.
func TestManyNames(t *testing.T) {
	c := cluster(t, 1)
	names, err := naming.NewClient(c.Addresses(), naming.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer names.Close()
	entries := make([]naming.Entry, 100_000)
	for i := range entries {
		name := fmt.Sprintf("site%02d.hall%d.machine%05d", i%50, i/50%10, i)
		if i < 5000 {
			name = fmt.Sprintf("flat%05d", i)
		}
		entries[i] = naming.Entry{Name: name, URI: uri(name, 7001)}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := names.RegisterAll(ctx, entries, false); err != nil {
		t.Fatal(err)
	}
	x := open(t, launch(t), pageOf(t, c.Addresses()[0]), desk)
	x.visit("/names")
	x.await(waitTimeout, "#found", "100,000 names")
	t.Logf("the page took %v ms", eval[float64](x, "performance.getEntriesByType('navigation')[0].responseEnd.toFixed(1) * 1"))
	if n := eval[int](x, "document.querySelectorAll('.item').length"); n != 100 {
		t.Errorf("the page has %d items, want 100", n)
	}
	x.click("a[rel=next]")
	x.await(waitTimeout, "#found", "flat00100")
	x.until("the next names begin at the top", "scrollY === 0")

	// All by keys: search, go to what was found, open a branch.
	x.shortcut("/")
	x.press("machine0777")
	x.await(waitTimeout, "#found", "10 names with")
	x.click("#found a[data-soft]") // "Show all"
	x.await(waitTimeout, "#found", "100,000 names")
	if text := eval[string](x, "document.getElementById('q').value"); text != "" {
		t.Errorf("the search still has %q", text)
	}
	x.shortcut("/")
	x.press("machine0777")
	x.await(waitTimeout, "#found", "10 names with")
	x.press(kb.ArrowDown, kb.ArrowDown, kb.Enter)
	x.await(waitTimeout, "h1", "machine07771")
	x.visit("/names?under=site07.")
	x.shortcut("/")
	x.press(kb.ArrowDown, kb.ArrowRight)
	x.await(waitTimeout, ".tree .tree", "machine")
	x.press(kb.ArrowDown)
	if name := eval[string](x, "document.activeElement.innerText"); !strings.HasPrefix(name, "machine") {
		t.Errorf("the focus is on %q, want a name below the open branch", name)
	}
	x.press(kb.ArrowLeft, kb.ArrowLeft)
	x.await(waitTimeout, "body:not(:has(.tree .tree)) .twist", "") // no branch is open
	x.clean()
}

// TestLive follows the events of a topic, and looks at pages without their script.
func TestLive(t *testing.T) {
	c := cluster(t, 3)
	_, topics := furnish(t, c)
	browser, base := launch(t), pageOf(t, c.Addresses()[1])
	x := open(t, browser, base, desk)
	for _, topic := range []string{"orders", "chat"} {
		x.visit("/topic?name=" + topic)
		x.await(waitTimeout, "#live .state.ok", "Live")
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		defer cancel()
		if err := topics.Publish(ctx, topic, strings.Repeat("<b>hello</b> ", 50)); err != nil {
			t.Fatal(err)
		}
		x.await(waitTimeout, "#events", "<b>hello</b>")
		x.until("a long message wraps", "document.documentElement.scrollWidth <= innerWidth")
	}
	x.clean()

	x = open(t, browser, base, look{width: 800, height: 600, noScript: true})
	x.visit("/names")
	x.click(`a[aria-label="Open shop."]`)
	x.do("see it open", chromedp.WaitVisible(chromedp.CSS(`a[aria-label="Close shop."]`)))
	x.click(`a[href="/name?name=shop.orders"]`)
	x.do("see the name", chromedp.WaitVisible(chromedp.CSS("#history")))
}

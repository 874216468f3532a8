package gateway

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

const jsonBody = "application/json"

func TestCalls(t *testing.T) {
	t.Parallel()
	w := newTestbed(t, Options{MaxBodyBytes: 200})
	for _, tt := range []struct {
		name, method, path, body, media string
		status                          int
		want                            string // begins the answer, or is all of it with a "$" at the end
	}{
		{name: "text becomes what the parameters are", path: "http.shop/order?name=pen&count=2", status: 200, want: `"pen pen "$`},
		{name: "a list and a truth", path: "http.shop/total?prices=1&prices=2.5&vat=yes", status: 200, want: `"[]float64 bool"$`},
		{name: "a list with one item", path: "http.shop/total?prices=1&vat=0", status: 200, want: `"[]float64 bool"$`},
		{name: "a list in JSON", path: "http.shop/total?prices=[1,2]&vat=true", status: 200, want: `"[]float64 bool"$`},
		{name: "any number of arguments", path: "http.shop/sum?first=1&args=2&args=3.5", status: 200, want: "6.5$"},
		{name: "arguments in JSON in the address", path: "http.shop/sum?$args=[1,2]", status: 200, want: "3.0$"},
		{name: "keywords in JSON in the address", path: "http.shop/order?$args=[%22a%22]&$kwargs={%22count%22:1}", status: 200, want: `"a "$`},
		{name: "some of both", path: "http.shop/order?$args=[%22a%22]&count=2", status: 200, want: `"a a "$`},
		{name: "an exception", path: "http.shop/order?name=pen&count=0", status: 500, want: `{"__class__": "builtins.ValueError", "__exception__": true, "args": ["0 of pen"]`},
		{name: "a number that is none", path: "http.shop/order?name=pen&count=x", status: 500, want: `{"__class__": "builtins.TypeError"`},
		{name: "no such parameter", path: "http.shop/order?name=pen&count=1&colour=red", status: 500, want: `{"__class__": "builtins.TypeError"`},
		{name: "POST", method: "POST", path: "http.shop/order", body: `{"args": ["pen"], "kwargs": {"count": 1}}`, media: jsonBody, status: 200, want: `"pen "$`},
		{name: "POST without arguments", method: "POST", path: "http.shop/items", body: "{}", media: jsonBody, status: 200, want: `[{"name": "pen, red", "price": 1.5, "left": 3}`},
		{name: "a form", method: "POST", path: "http.shop/order?count=1", body: "name=pen", media: "application/x-www-form-urlencoded; charset=utf-8", status: 200, want: `"pen "$`},
		{name: "a body of another form", method: "POST", path: "http.shop/order", body: `{"name": "pen"}`, media: jsonBody, status: 400, want: `Error 400: body: want {"args"`},
		{name: "a body that is no JSON", method: "POST", path: "http.shop/order", body: `{`, media: jsonBody, status: 400, want: "Error 400: body: core: json: offset 1: "},
		{name: "args that are none", method: "POST", path: "http.shop/order", body: `{"args": 1}`, media: jsonBody, status: 400, want: "Error 400: args: want a list$"},
		{name: "a keyword twice", method: "POST", path: "http.shop/order?$kwargs={%22count%22:1}", body: `{"kwargs": {"count": 1}}`, media: jsonBody, status: 400, want: "Error 400: count is given twice$"},
		{name: "another type of body", method: "POST", path: "http.shop/order", body: "x", media: "text/plain", status: 415, want: "Error 415"},
		{name: "a body that is too large", method: "POST", path: "http.shop/order", body: strings.Repeat(" ", 201), media: jsonBody, status: 413, want: "Error 413: the body has more than 200 bytes$"},
		{name: "a parameter for nobody", path: "http.shop/items?$x=1", status: 400, want: "Error 400: unknown parameter $x"},
		{name: "a form that does not exist", path: "http.shop/items?$format=xls", status: 400, want: `Error 400: $format is "xls", want json, text, csv, ndjson, events$`},
		{name: "a time that is none", path: "http.shop/items?$timeout=-1", status: 400, want: "Error 400: $timeout is"},
		{name: "an address that is none", path: "http.shop/items?a=%ff", status: 400, want: "Error 400: parameters: "},
		{name: "a table", path: "http.shop/items?$format=csv", status: 200, want: "name,price,left\r\n\"pen, red\",1.5,3\r\n'=1+1,2.0,0$"},
		{name: "a cell", path: "http.shop/order?name=pen&count=1&$format=text", status: 200, want: "pen $"},
		{name: "lines", path: "http.shop/items?$format=ndjson", status: 200, want: "{\"name\": \"pen, red\", \"price\": 1.5, \"left\": 3}\n{\"name\": \"=1+1\", \"price\": 2.0, \"left\": 0}\n$"},
		{name: "a stream", path: "http.shop/count?to=3", status: 200, want: "[0, 1, 2]$"},
		{name: "an empty stream", path: "http.shop/count?to=0", status: 200, want: "[]$"},
		{name: "a stream as a table", path: "http.shop/count?to=2&$format=csv", status: 200, want: "0\r\n1$"},
		{name: "a stream that fails", path: "http.shop/count?to=4", status: 200, want: "[0, 1, 2 and unexpected EOF$"},
		{name: "lines that fail", path: "http.shop/count?to=4&$format=ndjson", status: 200, want: "0\n1\n2\n{\"__class__\": \"builtins.ValueError\", \"__exception__\": true"},
		{name: "a table that fails", path: "http.shop/count?to=4&$format=csv", status: 500, want: `{"__class__": "builtins.ValueError"`},
		{name: "events", path: "http.shop/count?to=1&$format=events", status: 200, want: "id: 1\ndata: 0\n\nevent: end\nid: end\ndata: null\n\n$"},
		{name: "events that fail", path: "http.shop/count?to=4&$format=events", status: 200, want: "id: 1\ndata: 0\n\nid: 2\ndata: 1\n\nid: 3\ndata: 2\n\nevent: exception\nid: end\ndata: {\"__class__\": \"builtins.ValueError\""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			if tt.method == "" {
				tt.method = http.MethodGet
			}
			status, got := w.ask(t, tt.method, tt.path, tt.body, "Content-Type", tt.media)
			want, whole := strings.CutSuffix(tt.want, "$")
			if status != tt.status || !strings.HasPrefix(got, want) || whole && got != want {
				t.Errorf("got %d %q\nwant %d %q", status, got, tt.status, tt.want)
			}
		})
	}
}

// TestNoAnswer: the client is told whether the method may have run.
func TestNoAnswer(t *testing.T) {
	t.Parallel()
	w := newTestbed(t, Options{})
	status, body := w.get(t, "http.shop/wait", "X-Pyro-Timeout", "0.05")
	if strings.Contains(body, `"not executed"`) { // on a busy machine the time was over before the call was sent
		status, body = w.get(t, "http.shop/wait", "X-Pyro-Timeout", "3")
	}
	if want := `"attributes": {"outcome": "unknown"}}`; status != http.StatusGatewayTimeout || !strings.HasSuffix(body, want) {
		t.Errorf("a method that takes too long: got %d %s, want 504 and %s", status, body, want)
	}
	w = newTestbed(t, Options{ReachTimeout: 200 * time.Millisecond})
	uri := w.daemon.URI("shop")
	uri.Port = 1 // where nobody listens
	w.set("http.dead", uri)
	status, body = w.get(t, "http.dead/items")
	if want := `"attributes": {"outcome": "not executed"}}`; status != http.StatusServiceUnavailable || !strings.HasSuffix(body, want) || !strings.Contains(body, "call items of http.dead") {
		t.Errorf("a server that is gone: got %d %s, want 503 and %s", status, body, want)
	}
}

// TestTrace: a call belongs to the trace of the HTTP request
// (https://www.w3.org/TR/trace-context/).
func TestTrace(t *testing.T) {
	t.Parallel()
	w := newTestbed(t, Options{})
	const parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	if _, body := w.get(t, "http.shop/trace", "traceparent", parent); body != `"`+parent+`"` {
		t.Errorf("got %s, want %s", body, parent)
	}
}

// TestFailover: when a server dies, calls go to another one.
func TestFailover(t *testing.T) {
	t.Parallel()
	w, other := newTestbed(t, Options{}), newTestbed(t, Options{})
	w.also = map[string]python.URI{"http.shop": other.daemon.URI("shop")}
	for i := range 20 {
		if i == 10 {
			w.daemon.Close()
		}
		if status, body := w.get(t, "http.shop/order?name=pen&count=1"); status != http.StatusOK {
			t.Fatalf("call %d: got %d %s", i, status, body)
		}
	}
}

// TestRemovedName: an object whose name was removed cannot be called, although its server lives.
func TestRemovedName(t *testing.T) {
	t.Parallel()
	w := newTestbed(t, Options{})
	if status, body := w.get(t, "http.shop/items"); status != http.StatusOK {
		t.Fatalf("got %d %s", status, body)
	}
	w.remove("http.shop")
	for deadline := time.Now().Add(testTimeout); ; {
		status, body := w.get(t, "http.shop/items")
		if status == http.StatusInternalServerError && strings.Contains(body, "unknown name: http.shop") {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("got %d %s, want that the name is unknown", status, body)
		}
	}
}

// TestClientGoes: a stream ends when nobody reads it any more, and when the gateway stops.
func TestClientGoes(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name string
		stop func(w *testbed, cancel context.CancelFunc)
	}{
		{"the client goes", func(_ *testbed, cancel context.CancelFunc) { cancel() }},
		{"the gateway stops", func(w *testbed, _ context.CancelFunc) { w.gateway.Shutdown(context.Background()) }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			w := newTestbed(t, Options{})
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
			defer cancel()
			resp := w.open(t, ctx, http.MethodGet, "http.shop/ticks", "", "Accept", "text/event-stream")
			if _, err := io.ReadFull(resp.Body, make([]byte, 100)); err != nil {
				t.Fatal(err)
			}
			tt.stop(w, cancel)
			go io.Copy(io.Discard, resp.Body)
			select {
			case <-w.shop.ended:
			case <-time.After(testTimeout):
				t.Error("the method goes on")
			}
		})
	}
}

// TestReconnect: browsers connect again after the end of a stream, which must not call the method
// again.
func TestReconnect(t *testing.T) {
	t.Parallel()
	w := newTestbed(t, Options{})
	if status, body := w.get(t, "http.shop/count?to=1", "Accept", "text/event-stream", "Last-Event-ID", "end"); status != http.StatusNoContent || body != "" {
		t.Errorf("got %d %s, want 204, after which a browser gives up", status, body)
	}
}

func TestAuthorize(t *testing.T) {
	t.Parallel()
	w := newTestbed(t, Options{Authorize: func(ctx context.Context, object, method string) error {
		if object != "http.shop" || !slices.Contains([]string{"count", "__getattr__", "$meta"}, method) {
			return fmt.Errorf("nobody may call %s", method)
		}
		return nil
	}})
	w.set("http.other", w.daemon.URI("shop"))
	for path, want := range map[string]int{
		"http.shop/items": 403, "http.shop/open": 200, "http.other/open": 403, "http.shop/count?to=1": 200, "http.shop/$meta": 200, "http.shop/$openapi": 200, "http.other/$meta": 403, "http.nobody/open": 403, "http.nobody/$meta": 403, "": 200,
	} {
		if status, body := w.get(t, path); status != want {
			t.Errorf("%s: got %d %s, want %d", path, status, body, want)
		}
	}
}

func TestMaxRequests(t *testing.T) {
	t.Parallel()
	w := newTestbed(t, Options{MaxRequests: 1})
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	resp := w.open(t, ctx, http.MethodGet, "http.shop/ticks", "", "Accept", "text/event-stream")
	if status, body := w.get(t, "http.shop/items"); status != http.StatusServiceUnavailable || !strings.Contains(body, "1 requests are in flight") {
		t.Errorf("got %d %s, want 503", status, body)
	}
	cancel()
	resp.Body.Close()
	for status := 0; status != http.StatusOK; {
		if status, _ = w.get(t, "http.shop/items"); t.Context().Err() != nil {
			t.Fatal("no request gets in after the first has ended")
		}
	}
}

// TestShutdown: a call under way ends well, and later ones are told to go elsewhere.
func TestShutdown(t *testing.T) {
	t.Parallel()
	w := newTestbed(t, Options{})
	answer := make(chan string, 1)
	go func() {
		_, body := w.get(t, "http.shop/wait")
		answer <- body
	}()
	for w.gateway.count() == 0 {
		time.Sleep(time.Millisecond)
	}
	stopped := make(chan error, 1)
	go func() { stopped <- w.gateway.Shutdown(t.Context()) }()
	for status := 0; status != http.StatusServiceUnavailable; {
		status, _ = w.get(t, "http.shop/items")
	}
	close(w.shop.release)
	if err := <-stopped; err != nil {
		t.Error(err)
	}
	if body := <-answer; body != `"waited"` {
		t.Errorf("got %s, want the answer of the call that was under way", body)
	}
}

func (g *Gateway) count() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.inflight
}

func TestWrongOptions(t *testing.T) {
	t.Parallel()
	for _, opts := range []Options{{Expose: "("}, {Origins: []string{"bank.example"}}, {Origins: []string{"https://bank.example/page"}}} {
		if g, err := New(new(names), opts); err == nil {
			t.Errorf("%+v: got %v, want an error", opts, g)
		}
	}
}

// TestObjects: connections are closed when nobody needs them, and there are not too many.
func TestObjects(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		all := newObjects(new(names), Options{}.withDefaults())
		defer all.close()
		used, err := all.enter(t.Context(), "used")
		if err != nil {
			t.Fatal(err)
		}
		for i := range 2 * maxObjects {
			o, err := all.enter(t.Context(), fmt.Sprint("idle ", i))
			if err != nil {
				t.Fatal(err)
			}
			all.leave(o)
			time.Sleep(time.Millisecond)
		}
		if n := all.count(); n != maxObjects || all.isOpen("idle 999") || !all.isOpen("idle 1999") || !all.isOpen("used") {
			t.Errorf("%d objects are open, want the %d that were used last", n, maxObjects)
		}
		synctest.Sleep(2 * idleTimeout)
		if n := all.count(); n != 1 {
			t.Errorf("%d objects are open after a while, want the one in use", n)
		}
		all.leave(used)
		synctest.Sleep(2 * idleTimeout)
		if n := all.count(); n != 0 {
			t.Errorf("%d objects are open, want none", n)
		}
	})
}

func (all *objects) count() int {
	all.mu.Lock()
	defer all.mu.Unlock()
	return len(all.open)
}

func (all *objects) isOpen(name string) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.open[objectKey{name: name}] != nil
}

func TestTooManyObjects(t *testing.T) {
	t.Parallel()
	all := newObjects(new(names), Options{}.withDefaults())
	defer all.close()
	for i := range maxObjects {
		if _, err := all.enter(t.Context(), fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := all.enter(t.Context(), "one more"); err == nil {
		t.Error("all are in use, want an error")
	}
}

func TestCorrelationID(t *testing.T) {
	t.Parallel()
	const want = "11112222-1111-2222-3333-222244449999"
	for _, text := range []string{want, "{" + want + "}", "urn:uuid:" + want, strings.ReplaceAll(want, "-", "")} {
		if id, err := correlationID(text); err != nil || formatID(id) != want {
			t.Errorf("%s: got %s, %v", text, formatID(id), err)
		}
	}
	for _, text := range []string{"x", want + "0", strings.Repeat("z", 32)} {
		if _, err := correlationID(text); !errors.Is(err, python.ValueError) {
			t.Errorf("%s: got %v, want a ValueError", text, err)
		}
	}
}

// In a rolling upgrade, the signature of a new method comes from a member that has it.
func TestSignatureOfNewMethod(t *testing.T) {
	t.Parallel()
	for range 12 { // the first member is picked at random
		w := newTestbed(t, Options{})
		old, err := w.daemon.Register("old", new(notebook), expose.Options{})
		if err != nil {
			t.Fatal(err)
		}
		w.also = map[string]python.URI{"http.shop": old}
		if status, body := w.get(t, "http.shop/order?name=pen&count=1"); status != http.StatusOK {
			t.Fatalf("got %d %s", status, body)
		}
	}
}

// TestShutdownOfStreams: a stream of lines goes on until the deadline, unless there is none.
func TestShutdownOfStreams(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name, accept string
		hasDeadline  bool
		goesOn       bool
	}{
		{"lines", "application/x-ndjson", true, true},
		{"lines without a deadline", "application/x-ndjson", false, false},
		{"server-sent events", "text/event-stream", true, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			w := newTestbed(t, Options{})
			resp := w.open(t, t.Context(), http.MethodGet, "http.shop/ticks", "", "Accept", tt.accept)
			ctx, giveUp := context.WithCancel(t.Context())
			defer giveUp()
			if tt.hasDeadline {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, time.Hour)
				defer cancel()
			}
			stopped := make(chan error, 1)
			go func() { stopped <- w.gateway.Shutdown(ctx) }()
			go io.Copy(io.Discard, resp.Body)
			if tt.goesOn {
				select {
				case err := <-stopped:
					t.Fatalf("Shutdown has ended the stream at once, and returned %v", err)
				case <-time.After(300 * time.Millisecond):
					giveUp()
				}
			}
			select {
			case err := <-stopped:
				if wasCutOff := err != nil; wasCutOff != tt.goesOn {
					t.Errorf("Shutdown has returned %v", err)
				}
			case <-time.After(testTimeout):
				t.Error("Shutdown waits for the stream")
			}
		})
	}
}

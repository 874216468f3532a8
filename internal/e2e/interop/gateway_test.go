package interop

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"mime"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/gateway"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

// gateways are Pyro5's own gateway and ours, side by side, for the same name server and object.
type gateways struct {
	node        *node
	stock, ours string // the addresses, without a slash at the end
}

// startGateways starts both with the same settings: a key, and the site whose pages may call.
func startGateways(t testing.TB, n *node, key, origin string) *gateways {
	t.Helper()
	env := []string{"PYRO_NS_HOST=" + n.host, "PYRO_NS_PORT=" + n.port}
	args := []string{"Pyro5.utils.httpgateway", "-H", "127.0.0.1", "-p", "0", "-c", origin}
	opts := gateway.Options{Origins: []string{origin}}
	if key != "" {
		args = append(args, "-g", key)
		file := filepath.Join(t.TempDir(), "key")
		if err := os.WriteFile(file, []byte(key+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		check, err := auth.SecretFile(file)
		if err != nil {
			t.Fatal(err)
		}
		opts.CheckKey = func(key string) bool { return check(context.Background(), key) == nil }
	}
	stock := start(t, env, "module.py", args...)
	g := &gateways{node: n, stock: strings.TrimSuffix(stock.expect(t, "Pyro HTTP gateway running on "), "/pyro/")}

	ours, err := gateway.New(n.client(t), opts)
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(ours)
	t.Cleanup(func() {
		if err := ours.Shutdown(context.Background()); err != nil {
			t.Error(err)
		}
		server.Close()
	})
	g.ours = server.URL
	return g
}

// answer is what a client sees of an answer.
type answer struct {
	status int
	header http.Header
	body   []byte
}

func ask(t testing.TB, method, address string, header map[string]string, body string) answer {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, address, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for name, value := range header {
		r.Header.Set(name, value)
	}
	client := http.Client{
		Transport:     &http.Transport{DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	resp, err := client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return answer{resp.StatusCode, resp.Header, text}
}

// both sends the same request to both gateways.
func (g *gateways) both(t *testing.T, method, path string, header map[string]string, body string) (stock, ours answer) {
	t.Helper()
	return ask(t, method, g.stock+path, header, body), ask(t, method, g.ours+path, header, body)
}

var randomID = regexp.MustCompile(`^[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$`)

// compare reports in what the answers differ, apart from headers that only ours has.
func compare(t *testing.T, stock, ours answer) {
	t.Helper()
	if stock.status != ours.status {
		t.Errorf("status: got %d, want %d as Pyro5's gateway", ours.status, stock.status)
	}
	for name, values := range stock.header {
		got, want := ours.header.Get(name), values[0]
		switch name {
		case "Date", "Server":
			continue
		case "Content-Type":
			got, _, _ = mime.ParseMediaType(got) // ours always names the charset
			want, _, _ = mime.ParseMediaType(want)
		case "Access-Control-Allow-Headers":
			got = got[:min(len(want), len(got))] // ours allows Pyro's own headers, too
		case "X-Pyro-Correlation-Id":
			if randomID.MatchString(want) && randomID.MatchString(got) {
				continue
			}
		case "Content-Length":
			if !bytes.Equal(stock.body, ours.body) {
				continue // the order of names in $meta and a traceback are compared below
			}
		}
		if got != want {
			t.Errorf("header %s: got %q, want %q as Pyro5's gateway", name, got, want)
		}
	}
	if bytes.Equal(stock.body, ours.body) {
		return
	}
	if got, want := decoded(ours.body), decoded(stock.body); got == nil || !reflect.DeepEqual(got, want) {
		t.Errorf("body: got %s\nwant %s as Pyro5's gateway", ours.body, stock.body)
	}
}

// decoded returns a body of JSON without what may differ: the order of names in $meta, which is
// random in Python, and the traceback of an exception, which ours does not send.
func decoded(body []byte) any {
	var value map[string]any
	if err := json.Unmarshal(body, &value); err != nil {
		return nil
	}
	for _, list := range value {
		if names, ok := list.([]any); ok && value["methods"] != nil {
			slices.SortFunc(names, func(a, b any) int { return strings.Compare(a.(string), b.(string)) })
		}
	}
	if attributes, ok := value["attributes"].(map[string]any); ok {
		maps.DeleteFunc(attributes, func(name string, _ any) bool { return name == "_pyroTraceback" })
	}
	return value
}

// TestGateway sends the same requests to Pyro5's own gateway and to ours.
func TestGateway(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	start(t, nil, "web.py", n.host, n.port).expect(t, "uri")
	g := startGateways(t, n, "", "*")
	type header = map[string]string
	for _, tt := range []struct {
		name, method, path string
		header             header
		body               string
	}{
		{name: "the root leads to the page", path: "/"},
		{name: "another address", path: "/other"},
		{name: "an object without a method", path: "/pyro/http.thing"},
		{name: "a slash and no method", path: "/pyro/http.thing/"},
		{name: "a call", path: "/pyro/http.thing/echo?message=hello+world"},
		{name: "text that is not ASCII", path: "/pyro/http.thing/echo?message=%C3%A9%F0%9D%84%9E"},
		{name: "a semicolon", path: "/pyro/http.thing/echo?message=a;b"},
		{name: "percent signs that begin no escape", path: "/pyro/http.thing/echo?message=%zz%%41+100%"},
		{name: "a parameter without a value", path: "/pyro/http.thing/echo?message=a=b&&flag"},
		{name: "text and JSON are accepted", path: "/pyro/http.thing/echo?message=hi", header: header{"Accept": "text/plain, application/json, application/*+json, */*"}},
		{name: "a session", path: "/pyro/http.session/write?line=first"},
		{name: "the next request has another session", path: "/pyro/http.session/write?line=second"},
		{name: "a parameter twice", path: "/pyro/http.thing/echo?message=a&message=b"},
		{name: "an empty parameter is not there", path: "/pyro/http.thing/echo?message="},
		{name: "a slash in the name", path: "/pyro/http.a/b/echo?message=hi"},
		{name: "a slash in the name that is escaped", path: "/pyro/http.a%2Fb/echo?message=hi"},
		{name: "many types", path: "/pyro/http.thing/values"},
		{name: "None", path: "/pyro/http.thing/nothing"},
		{name: "an attribute", path: "/pyro/http.thing/answer"},
		{name: "an attribute with parameters", path: "/pyro/http.thing/answer?x=1"},
		{name: "what there is", path: "/pyro/http.thing/$meta"},
		{name: "an exception", path: "/pyro/http.thing/fail"},
		{name: "an exception of Pyro", path: "/pyro/http.thing/fail_as_pyro"},
		{name: "wrong arguments", path: "/pyro/http.thing/add?c=1"},
		{name: "no such method", path: "/pyro/http.thing/none"},
		{name: "a private method", path: "/pyro/http.thing/_private"},
		{name: "a slash behind the method", path: "/pyro/http.thing/echo/"},
		{name: "no such name", path: "/pyro/http.none/echo"},
		{name: "a name that is not exposed", path: "/pyro/private/echo"},
		{name: "the name server is not exposed", path: "/pyro/Pyro.NameServer/list"},
		{name: "a oneway method", path: "/pyro/http.thing/note?text=a"},
		{name: "nobody waits", path: "/pyro/http.thing/note?text=b", header: header{"X-Pyro-Options": "oneway"}},
		{name: "nobody waits for the value", path: "/pyro/http.thing/answer", header: header{"X-Pyro-Options": "x,oneway"}},
		{name: "a correlation id", path: "/pyro/http.thing/correlation_id", header: header{"X-Pyro-Correlation-Id": "11112222-1111-2222-3333-222244449999"}},
		{name: "a correlation id in another form", path: "/pyro/http.thing/correlation_id", header: header{"X-Pyro-Correlation-Id": "{11112222111122223333222244449999}"}},
		{name: "no correlation id", path: "/pyro/http.thing/echo", header: header{"X-Pyro-Correlation-Id": "nonsense"}},
		{name: "POST with parameters", method: "POST", path: "/pyro/http.thing/echo?message=hi"},
		{name: "PUT", method: "PUT", path: "/pyro/http.thing/echo?message=hi"},
		{name: "HEAD", method: "HEAD", path: "/pyro/http.thing/echo?message=hi"},
		{name: "OPTIONS", method: "OPTIONS", path: "/pyro/http.thing/echo?message=hi"},
		{name: "a page of another site", path: "/pyro/http.thing/echo?message=hi", header: header{"Origin": "https://other.example"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if tt.method == "" {
				tt.method = http.MethodGet
			}
			stock, ours := g.both(t, tt.method, tt.path, tt.header, tt.body)
			compare(t, stock, ours)
		})
	}
	t.Run("the page lists the objects", func(t *testing.T) {
		stock, ours := g.both(t, http.MethodGet, "/pyro/", nil, "")
		for _, a := range []answer{stock, ours} {
			if a.status != http.StatusOK || !strings.HasPrefix(a.header.Get("Content-Type"), "text/html") {
				t.Errorf("got %d, %s", a.status, a.header.Get("Content-Type"))
			}
			for _, want := range []string{"http.thing", "http.a/b", "noted_texts", "answer"} {
				if !bytes.Contains(a.body, []byte(want)) {
					t.Errorf("no %s in %s", want, a.body)
				}
			}
		}
	})
	// What docs/operate/gateway.md lists as different.
	for _, tt := range []struct {
		name, path  string
		header      header
		body        string
		stock, ours string
	}{
		{"NaN", "/pyro/http.thing/nan", nil, "", "NaN", `"NaN"`},
		{"an item stream", "/pyro/http.thing/count?to=3", nil, "", "A server error occurred.  Please contact the administrator.", "[0, 1, 2]"},
		{"arguments in a body", "/pyro/http.thing/add", header{"Content-Type": "application/json"}, `{"args": [1], "kwargs": {"b": 2}}`, "", "3"},
		{"text is preferred", "/pyro/http.thing/echo?message=hi", header{"Accept": "text/plain"}, "", `"hi"`, "hi"},
		{"an escape that is not UTF-8", "/pyro/http.thing/echo?message=%E9", nil, "", "\"\ufffd\"", "Error 400: parameters: an escape is not UTF-8, perhaps Latin-1: encode text as UTF-8, and a percent sign as %25"},
		{"a form", "/pyro/http.thing/echo", header{"Content-Type": "application/x-www-form-urlencoded"}, "message=hi", `"nothing"`, `"hi"`},
	} {
		t.Run("differs: "+tt.name, func(t *testing.T) {
			stock, ours := g.both(t, http.MethodPost, tt.path, tt.header, tt.body)
			if tt.stock != "" && string(stock.body) != tt.stock || string(ours.body) != tt.ours {
				t.Errorf("got %s and %s, want %s and %s", stock.body, ours.body, tt.stock, tt.ours)
			}
		})
	}
}

// TestGatewayKey compares who gets in with a key, and what browsers are told about other sites.
func TestGatewayKey(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	start(t, nil, "web.py", n.host, n.port).expect(t, "uri")
	g := startGateways(t, n, "sesame", "https://bank.example")
	for _, tt := range []struct{ name, path, key string }{
		{"none", "/pyro/http.thing/echo", ""},
		{"wrong", "/pyro/http.thing/echo", "simsim"},
		{"as a header", "/pyro/http.thing/echo", "sesame"},
		{"as a parameter", "/pyro/http.thing/echo?$key=sesame", ""},
		{"the header counts more", "/pyro/http.thing/echo?$key=sesame", "simsim"},
		{"wrong, for a name that is not exposed", "/pyro/private/echo", ""},
		{"right, for a name that is not exposed", "/pyro/private/echo", "sesame"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			header := map[string]string{}
			if tt.key != "" {
				header["X-Pyro-Gateway-Key"] = tt.key
			}
			stock, ours := g.both(t, http.MethodGet, tt.path, header, "")
			compare(t, stock, ours)
		})
	}
}

// BenchmarkGateway calls a method of a Python object through Pyro5's gateway and through ours, in
// turns, so that both have the same machine at the same time.
func BenchmarkGateway(b *testing.B) {
	n := startNode(b)
	start(b, nil, "web.py", n.host, n.port).expect(b, "uri")
	g := startGateways(b, n, "", "*")
	const calls = 50 // each client makes this many before the other gateway's turn
	for _, clients := range []int{1, 8} {
		b.Run(fmt.Sprintf("clients=%d", clients), func(b *testing.B) {
			client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: clients}}
			defer client.CloseIdleConnections()
			var took [2]time.Duration
			for b.Loop() {
				for i, address := range []string{g.stock, g.ours} {
					start := time.Now()
					var all sync.WaitGroup
					for range clients {
						all.Go(func() {
							for range calls {
								resp, err := client.Get(address + "/pyro/http.thing/echo?message=hello")
								if err != nil {
									b.Error(err)
									return
								}
								io.Copy(io.Discard, resp.Body)
								resp.Body.Close()
							}
						})
					}
					all.Wait()
					took[i] += time.Since(start)
				}
			}
			total := float64(b.N * clients * calls)
			b.ReportMetric(0, "ns/op") // the time for both gateways together would say nothing
			b.ReportMetric(total/took[0].Seconds(), "pyro5-calls/s")
			b.ReportMetric(total/took[1].Seconds(), "calls/s")
		})
	}
}

// TestGatewayCommand serves a gateway beside a stock name server.
func TestGatewayCommand(t *testing.T) {
	t.Parallel()
	bin := e2e.Program(t)
	stock := start(t, nil, "module.py", "Pyro5.nameserver", "-n", "127.0.0.1", "-p", "0", "-x")
	uri, err := python.ParseURI(stock.expect(t, "URI = "))
	if err != nil {
		t.Fatal(err)
	}
	start(t, nil, "web.py", uri.Host, portText(uri)).expect(t, "uri")
	command := exec.Command(bin, "gateway", "--ns", net.JoinHostPort(uri.Host, portText(uri)), "--listen", "127.0.0.1:0", "--gateway-expose", "private")
	p, err := spawn.Start("gateway", command)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.End(syscall.SIGKILL) })
	address, err := p.Line(t.Context(), "serving ")
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{"private/echo?message=hi": `"hi"`, "private/count?to=2": "[0, 1]", "http.thing/echo": "403 Forbidden"} {
		if a := ask(t, http.MethodGet, address+path, nil, ""); !bytes.HasPrefix(a.body, []byte(want)) {
			t.Errorf("%s: got %d %s, want %s", path, a.status, a.body, want)
		}
	}
	if a := ask(t, http.MethodGet, address, nil, ""); !bytes.Contains(a.body, []byte("noted_texts")) {
		t.Errorf("the page does not show what the object offers: %s", a.body)
	}
	if err := p.End(syscall.SIGTERM); err != nil {
		t.Error(err)
	}
}

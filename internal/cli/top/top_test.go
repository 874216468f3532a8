package top

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.uber.org/goleak"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/metrics"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeServer has the metrics of a real one, whose calls a test makes up.
type fakeServer struct {
	*httptest.Server
	calls  *metrics.Calls
	routed *metrics.Failover
}

func newFakeServer(t *testing.T) *fakeServer {
	t.Helper()
	reg := prometheus.NewRegistry()
	s := &fakeServer{Server: httptest.NewServer(promhttp.HandlerFor(reg, promhttp.HandlerOpts{}))}
	t.Cleanup(s.Close)
	var errs [2]error
	s.calls, errs[0] = metrics.NewServer(reg, metrics.Options{})
	s.routed, errs[1] = metrics.NewFailover(reg, metrics.Options{})
	if err := errors.Join(errs[:]...); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *fakeServer) call(object, method string, times int, o core.Observation) {
	for range times {
		s.calls.Method(object, method).ObserveCall(o)
	}
}

// look scrapes servers, as if it were so many seconds after the start.
func look(t *testing.T, seconds int, servers ...*fakeServer) []looked {
	t.Helper()
	var all []looked
	for i, s := range servers {
		c := s.Client()
		got, err := scrape(t.Context(), c, s.URL)
		if err != nil {
			t.Fatal(err)
		}
		got.at = time.Unix(int64(seconds), 0)
		all = append(all, looked{name: fmt.Sprint("s", i+1), address: s.URL, role: "voter", scraped: got})
	}
	return all
}

// methods returns rows as "object/method calls".
func methods(p picture) (rows []string) {
	for _, m := range p.Methods {
		rows = append(rows, fmt.Sprintf("%s/%s %g", m.Object, m.Method, m.Calls))
	}
	return rows
}

func TestCompare(t *testing.T) {
	t.Parallel()
	a, b := newFakeServer(t), newFakeServer(t)
	a.call("bank", "balance", 1000, core.Observation{Took: time.Hour}) // before anybody looked
	a.calls.ObserveConn(core.ConnOpened)
	before := look(t, 10, a, b)
	a.call("bank", "balance", 20, core.Observation{Took: 20 * time.Millisecond, Sent: 100, Received: 50})
	b.call("bank", "balance", 20, core.Observation{Took: 40 * time.Millisecond, Outcome: core.CallException})
	b.call("bank", "rob", 2, core.Observation{Took: time.Second})
	a.call("Pyro.NameServer", "members_after", 90, core.Observation{Took: 10 * time.Second})
	a.call("", "", 90, core.Observation{})
	for range 6 {
		a.routed.Group("shop").ObserveCall(core.Observation{Took: time.Millisecond})
	}
	now := look(t, 12, a, b)

	p := compare(before, now, options{sort: byCalls})
	if want := []string{"bank/balance 20", "shop/(passed on) 3", "bank/rob 1"}; !slices.Equal(methods(p), want) {
		t.Errorf("got %q, want %q", methods(p), want)
	}
	if got, want := p.Methods[0], (methodRow{"bank", "balance", 20, 10, 30, 49.5, .6, 500, 1000}); !near(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if s := p.Servers[0]; s.Clients != 1 || s.Calls != 13 || s.Failed != 0 {
		t.Errorf("the first server: got %+v, want 1 client, 13 calls", s)
	}
	for _, tt := range []struct {
		name string
		show options
		want []string
	}{
		{"by time", options{sort: byTime}, []string{"bank/rob 1", "bank/balance 20", "shop/(passed on) 3"}},
		{"by failures", options{sort: byFailed}, []string{"bank/balance 20", "bank/rob 1", "shop/(passed on) 3"}},
		{"objects", options{sort: byCalls, byObject: true}, []string{"bank/ 21", "shop/ 3"}},
		{"what waits", options{sort: byRunning, waiting: true}, []string{"Pyro.NameServer/members_after 45", "bank/rob 1", "bank/balance 20", "shop/(passed on) 3"}},
	} {
		if got := methods(compare(before, now, tt.show)); !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}

func near(a, b methodRow) bool {
	x := []float64{a.Calls, a.Failed, a.Mean, a.P99, a.Running, a.Received, a.Sent}
	for i, y := range []float64{b.Calls, b.Failed, b.Mean, b.P99, b.Running, b.Received, b.Sent} {
		if x[i] < .999*y || x[i] > 1.001*y {
			return false
		}
	}
	return a.Object == b.Object && a.Method == b.Method
}

// TestChangingServers: one that has just come has no figures yet, one that is away says why, and
// one that was started again counts from zero.
func TestChangingServers(t *testing.T) {
	t.Parallel()
	old, young := newFakeServer(t), newFakeServer(t)
	old.call("bank", "balance", 100, core.Observation{})
	young.call("bank", "balance", 4, core.Observation{})
	before, now := look(t, 0, old), look(t, 1, young)
	if p := compare(before, now, options{}); len(p.Methods) != 0 || len(p.Servers) != 1 {
		t.Errorf("a new server: got %+v", p)
	}
	now[0].server = before[0].server
	if got := methods(compare(before, now, options{})); !slices.Equal(got, []string{"bank/balance 4"}) {
		t.Errorf("started again: got %q", got)
	}
	now[0] = looked{server: now[0].server, err: errors.New("connection refused")}
	if p := compare(before, now, options{}); p.Servers[0].Trouble != "connection refused" || len(p.Methods) != 0 {
		t.Errorf("away: got %+v", p)
	}
	if p := compare(now, before, options{}); len(p.Methods) != 0 {
		t.Errorf("back: got %+v", p)
	}
}

func TestNodesWithoutHTTPPortAreToldApart(t *testing.T) {
	t.Parallel()
	quiet, busy := newFakeServer(t), newFakeServer(t)
	busy.call("bank", "balance", 100, core.Observation{})
	before, now := look(t, 0, quiet, busy), look(t, 1, quiet, busy)
	for i := range now {
		node := server{pyro: fmt.Sprint("node", i, ":9090")}
		before[i].server, now[i].server = node, node
	}
	if got := methods(compare(before, now, options{})); len(got) != 0 {
		t.Errorf("got the rates %q, though nobody has called", got)
	}
}

func TestScrapeErrors(t *testing.T) {
	t.Parallel()
	answer := func(status int, text string) string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			fmt.Fprint(w, text)
		}))
		t.Cleanup(s.Close)
		return s.URL
	}
	for _, tt := range []struct{ name, address, want string }{
		{"no metrics", answer(404, ""), "answered 404 Not Found"},
		{"a web page", answer(200, "<html>"), "metrics of http://"},
		{"nobody", "localhost:1", "connection refused"},
	} {
		if _, err := scrape(t.Context(), &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}, tt.address); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: got %v, want %q", tt.name, err, tt.want)
		}
	}
}

func TestLines(t *testing.T) {
	t.Parallel()
	p := picture{
		At: time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC),
		Servers: []serverRow{
			{Name: "n1", Role: "leader", Clients: 12, Calls: 1234.5, Failed: 1, CPU: 50.25, Memory: 45_000_000},
			{Address: "h:1", Role: "target", Trouble: "connection refused"},
		},
		Methods: []methodRow{{"bank", "balance", 1000, 0, 1.234, 9.9, .5, 1e3, 2.5e9}, {"evil\x1b[2J", strings.Repeat("x", 50), 1, 1, 1, 1, 1, 1, 1}},
	}
	const want = `12:00:00  2 servers, 1234 calls/s, 1.00 failed/s   by calls

SERVER  ROLE    CLIENTS  CALLS/S  FAILED/S  CPU %  MEMORY
n1      leader       12     1234      1.00   50.2   45 MB
h:1     target  connection refused

OBJECT    METHOD                                    CALLS/S  FAILED/S  MEAN MS  P99 MS  RUNNING  IN/S   OUT/S
bank      balance                                      1000         0     1.23    9.90     0.50  1 KB  2.5 GB
evil�[2J  xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx…     1.00      1.00     1.00    1.00     1.00   1 B     1 B`
	if got := strings.Join(p.lines(size{}, options{sort: byCalls}), "\n"); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	for _, line := range p.lines(size{20, 5}, options{}) {
		if len([]rune(line)) > 20 {
			t.Errorf("%q does not fit", line)
		}
	}
	if got := len(p.lines(size{20, 5}, options{})); got != 5 {
		t.Errorf("got %d lines, want 5", got)
	}
}

// TestClients adds up what a client does at two nodes, one of which it has just come to.
func TestClients(t *testing.T) {
	t.Parallel()
	at := func(second int64, clients ...naming.ClientInfo) looked {
		return looked{address: "n1", scraped: &scraped{at: time.Unix(second, 0)}, clients: clients}
	}
	joe := naming.ClientInfo{Name: "joe", Connections: 2, Calls: 100}
	later := naming.ClientInfo{Name: "joe", Connections: 3, Calls: 300}
	other := looked{address: "n2", scraped: &scraped{}, clients: []naming.ClientInfo{joe}}
	refused := looked{address: "n3", err: errors.New("away"), clientsErr: errors.New("joe may not lookup:*")}
	p := compare([]looked{at(10, joe)}, []looked{at(12, later, naming.ClientInfo{Host: "10.0.0.8", Connections: 1, Calls: 10}), other, refused}, options{})
	want := []clientRow{{"joe", 5, 100}, {"10.0.0.8", 1, 5}}
	if !slices.Equal(p.Clients, want) {
		t.Errorf("got %+v, want %+v", p.Clients, want)
	}
	lines := strings.Join(p.lines(size{}, options{byClient: true}), "\n")
	if text := "CLIENT    CONNECTIONS  CALLS/S\njoe                 5      100\n10.0.0.8            1     5.00\nnot all: joe may not lookup:*"; !strings.HasSuffix(lines, text) {
		t.Errorf("got\n%s\nwant\n%s", lines, text)
	}
}

func TestKeys(t *testing.T) {
	t.Parallel()
	o := options{sort: byCalls}
	for key, want := range map[byte]order{'t': byTime, 'f': byFailed, 'r': byRunning, 'b': byBytes, 'c': byCalls} {
		if !o.press(key) || o.sort != want {
			t.Errorf("%c: got %s, want %s", key, o.sort, want)
		}
	}
	o.press('o')
	o.press('w')
	if !o.byObject || !o.waiting || o.press('q') {
		t.Errorf("o, w, q: got %+v, or no end", o)
	}
}

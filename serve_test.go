package pyrocluster_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	pc "github.com/pyro-cluster/pyro-cluster"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/examples/calculator"
	"github.com/pyro-cluster/pyro-cluster/internal/client/settings"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/replica"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

func TestFailedCallAndStateAcrossServers(t *testing.T) {
	startNode(t)
	cluster := connect(t)
	for name, row := range map[string]struct {
		deterministic bool
		want          int
	}{"primary": {false, 10}, "active": {true, -5}} {
		opts := pc.Options{Replicated: true, Deterministic: row.deterministic, ReadOnly: []string{"balance"}}
		_, stop := serve(t, name, newBank(), opts)
		bank := cluster.Proxy(name)
		if err := bank.Call(t.Context(), "deposit", nil, "ann", 10); err != nil {
			t.Fatal(err)
		}
		if err := bank.Call(t.Context(), "deposit", nil, "ann", -15); !errors.Is(err, python.ValueError) {
			t.Fatalf("%s: got %v, want a ValueError", name, err)
		}
		serve(t, name, newBank(), opts)
		if err := stop(); err != nil {
			t.Fatal(err)
		}
		var got int
		if err := bank.Call(t.Context(), "balance", &got, "ann"); err != nil || got != row.want {
			t.Errorf("%s: got the balance %d, %v, want %d", name, got, err, row.want)
		}
	}
}

// Tape implements calculator.Calculator.
type Tape struct{ Entries []calculator.Entry }

func (t *Tape) Add(_ context.Context, terms ...float64) (sum float64, _ error) {
	for _, term := range terms {
		sum += term
	}
	t.Entries = append(t.Entries, calculator.Entry{Result: sum})
	return sum, nil
}
func (t *Tape) Divide(_ context.Context, a, b int) (int, int, error)     { return a / b, a % b, nil }
func (t *Tape) History(context.Context, int) ([]calculator.Entry, error) { return t.Entries, nil }
func (t *Tape) Clear(context.Context) error                              { t.Entries = nil; return nil }

func TestGeneratedCode(t *testing.T) {
	startNode(t)
	cluster := connect(t)
	serve(t, "group", calculator.CalculatorServant(&Tape{}), pc.Options{Serial: true})
	for name, opts := range map[string]pc.Options{"adjusted": {}, "primary": {Replicated: true}, "active": {Replicated: true, Deterministic: true}} {
		tape := &Tape{}
		opts.Adjust = func(o *replica.Options) { o.Servant = calculator.CalculatorServant(tape) }
		serve(t, name, tape, opts)
	}
	for _, name := range []string{"group", "adjusted", "primary", "active"} {
		c := calculator.NewCalculatorProxy(cluster.Proxy(name))
		if sum, err := c.Add(t.Context(), 1, 2); err != nil || sum != 3 {
			t.Errorf("%s: got the sum %v, %v, want 3", name, sum, err)
		}
		if entries, err := c.History(t.Context(), 5); err != nil || len(entries) != 1 || entries[0].Result != 3 {
			t.Errorf("%s: got the history %v, %v, want that sum", name, entries, err)
		}
		var pair []int
		if err := cluster.Proxy(name).Call(t.Context(), "divide", &pair, 7, python.Kwargs{"divisor": 2}); err != nil || fmt.Sprint(pair) != "[3 1]" {
			t.Errorf("%s: a keyword of the servant: got %v, %v, want [3 1]", name, pair, err)
		}
	}
}

// On a laptop there are no variables, but there may be a context.
func TestCurrentContext(t *testing.T) {
	node := servertest.Start(t, 1).Nodes()[0]
	for _, variable := range []string{"HOME", "XDG_CONFIG_HOME", "AppData"} {
		t.Setenv(variable, t.TempDir())
	}
	if err := os.MkdirAll(settings.ConfigDir(), 0o700); err != nil {
		t.Fatal(err)
	}
	replace(t, filepath.Join(settings.ConfigDir(), "contexts.yaml"), fmt.Sprintf("current: dev\ncontexts: {dev: {ns: %q}}", node.Addr()))
	uri, _ := serve(t, "bank", newBank(), pc.Options{})
	if uri.Host != "127.0.0.1" {
		t.Errorf("got %v, want the address that leads to the node", uri)
	}
	cluster := connect(t)
	if err := cluster.Events.CreateTopic(t.Context(), "orders", events.TopicOptions{}); err != nil {
		t.Error(err)
	}
	if err := cluster.Proxy("bank").Call(t.Context(), "deposit", nil, "ann", 1); err != nil {
		t.Error(err)
	}
	if first, again := cluster.Proxy("bank"), cluster.Proxy("bank"); first != again {
		t.Error("one name has two proxies")
	}
	if err := errors.Join(cluster.Close(), cluster.Close()); err != nil {
		t.Error(err)
	}
	for _, name := range []string{"bank", "new"} {
		if err := cluster.Proxy(name).Call(t.Context(), "balance", nil, "ann"); !errors.Is(err, core.ErrClosed) {
			t.Errorf("%s after Close: got %v, want ErrClosed", name, err)
		}
	}
}

func TestAddresses(t *testing.T) {
	startNode(t)
	for _, row := range []struct{ podIP, advertise, address, want string }{
		{"127.0.0.1", "{ip}.shop.pod.invalid", "", "127-0-0-1.shop.pod.invalid"},
		{"", "{ip}.invalid", "", "127-0-0-1.invalid"},
		{"", "", "localhost:0", "127.0.0.1"},
	} {
		t.Setenv("POD_IP", row.podIP)
		t.Setenv("PCLUSTER_SERVE_ADVERTISE", row.advertise)
		uri, stop := serve(t, "bank", newBank(), pc.Options{Adjust: func(o *replica.Options) { o.Address = row.address }})
		if err := stop(); err != nil || (uri.Host != row.want && uri.Host+":0" != row.address) {
			t.Errorf("%+v: got %v, %v", row, uri, err)
		}
	}
}

func TestProbesAndMetricsOfTwoServers(t *testing.T) {
	node := startNode(t)
	port := testport.Reserve(t)
	t.Setenv("PCLUSTER_SERVE_HTTP_PORT", strconv.Itoa(port))
	own := prometheus.NewCounter(prometheus.CounterOpts{Name: "application_orders_total", Help: "Orders."})
	prometheus.MustRegister(own)
	defer prometheus.Unregister(own)

	var isSick atomic.Bool
	_, stopFirst := serve(t, "first", newBank(), pc.Options{Replicated: true})
	_, stopSecond := serve(t, "second", newBank(), pc.Options{Health: func(context.Context) error {
		if isSick.Load() {
			return errors.New("no database")
		}
		return nil
	}})
	awaitHTTP(t, port, "/readyz", http.StatusOK, "ok")
	cluster := connect(t)
	for _, name := range []string{"first", "second"} {
		if err := cluster.Proxy(name).Call(t.Context(), "balance", nil, "ann"); err != nil {
			t.Fatal(err)
		}
		awaitHTTP(t, port, "/metrics", http.StatusOK, fmt.Sprintf(`pyro_server_calls_total{method="balance",object=%q,outcome="ok"}`, name))
	}
	awaitHTTP(t, port, "/metrics", http.StatusOK, "application_orders_total 0")

	isSick.Store(true)
	awaitHTTP(t, port, "/readyz", http.StatusServiceUnavailable, "no database")
	awaitHTTP(t, port, "/livez", http.StatusOK, "ok")
	if err := stopSecond(); err != nil {
		t.Fatal(err)
	}
	awaitHTTP(t, port, "/readyz", http.StatusOK, "ok")
	if err := stopFirst(); err != nil {
		t.Fatal(err)
	}
	if status, _ := get(port, "/livez"); status != 0 {
		t.Errorf("the port still answers with %d", status)
	}

	// A server that waits for the nodes lives, is not ready, and stops without an error.
	node.Kill()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- pc.Serve(ctx, "late", newBank(), pc.Options{Replicated: true}) }()
	awaitHTTP(t, port, "/livez", http.StatusOK, "ok")
	awaitHTTP(t, port, "/readyz", http.StatusServiceUnavailable, "starting")
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

func TestMistakes(t *testing.T) {
	startNode(t)
	type variables = map[string]string
	adjust := func(f func(*replica.Options)) pc.Options { return pc.Options{Adjust: f} }
	for _, row := range []struct {
		want   string
		opts   pc.Options
		env    variables
		object any
	}{
		{want: "Deterministic needs", opts: pc.Options{Deterministic: true}},
		{want: "Serial has no effect", opts: pc.Options{Replicated: true, Serial: true}},
		{want: "Idempotent has no effect", opts: pc.Options{Replicated: true, Idempotent: []string{"deposit"}}},
		{want: "list it once", opts: pc.Options{ReadOnly: []string{"balance"}, Idempotent: []string{"balance"}}},
		{want: "Balance", opts: pc.Options{ReadOnly: []string{"Balance"}}},
		{want: "Balance", opts: pc.Options{ReadOnly: []string{"Balance"}, Adjust: func(o *replica.Options) { o.Object = expose.Options{} }}},
		{want: "set Servant", opts: pc.Options{Replicated: true}, object: calculator.CalculatorServant(&Tape{})},
		{want: "Version, which has no effect", opts: adjust(func(o *replica.Options) { o.Version = "1" })},
		{want: "Deterministic selects active mode", opts: pc.Options{Replicated: true, Deterministic: true, Adjust: func(o *replica.Options) { o.Primary = true }}},
		{want: "set Options.Nodes", opts: adjust(func(o *replica.Options) { o.Nodes = []string{"127.0.0.1:1"} })},
		{want: "PCLUSTER_SERVE_HTTP_PORT", env: variables{"PCLUSTER_SERVE_HTTP_PORT": "70000"}},
		{want: "PCLUSTER_SERVE_CLIENT_CERT", env: variables{"PCLUSTER_SERVE_CLIENT_CERT": "maybe"}},
		{want: "nothing else would check", env: variables{"PCLUSTER_SERVE_CLIENT_CERT": "optional", "PCLUSTER_SERVE_ACL": "no"}},
		{want: "needs a certificate", env: variables{"PCLUSTER_TLS_CA": "system"}},
		{want: "PCLUSTER_TLS_CERT and PCLUSTER_TLS_KEY belong together", env: variables{"PCLUSTER_TLS_CERT": "a.pem"}},
		{want: "PCLUSTER_SECRET_FILE", env: variables{"PCLUSTER_SECRET_FILE": "missing"}},
		{want: "did you mean PCLUSTER_TLS_CA", env: variables{"PCLUSTER_TLSCA": "ca.pem"}},
		{want: "did you mean PCLUSTER_SECRET_FILE", env: variables{"PCLUSTER_SECRETFILE": "secret"}},
		{want: "PCLUSTER_TIMEOUT", env: variables{"PCLUSTER_TIMEOUT": "0s"}},
	} {
		t.Run(row.want, func(t *testing.T) {
			for name, value := range row.env {
				t.Setenv(name, value)
			}
			if row.object == nil {
				row.object = newBank()
			}
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			if err := pc.Serve(ctx, "bank", row.object, row.opts); err == nil || !strings.Contains(err.Error(), row.want) {
				t.Errorf("got %v, want an error with %q", err, row.want)
			}
		})
	}
}

func TestConnectRefusesAMisspeltVariable(t *testing.T) {
	startNode(t)
	t.Setenv("PCLUSTER_TLSCA", "ca.pem")
	if _, err := pc.Connect(t.Context(), pc.ConnectOptions{}); err == nil || !strings.Contains(err.Error(), "did you mean PCLUSTER_TLS_CA") {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestConnectWarnsOfAnEmptyCA(t *testing.T) {
	startNode(t)
	var log strings.Builder
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn})))
	t.Setenv("PCLUSTER_TLS_CA", "")
	cluster, err := pc.Connect(t.Context(), pc.ConnectOptions{})
	if err != nil {
		t.Fatal(err)
	}
	cluster.Close()
	if !strings.Contains(log.String(), "PCLUSTER_TLS_CA is empty") {
		t.Errorf("got the log %q, want a warning", log.String())
	}
}

func TestReadinessOutlastsTheNodes(t *testing.T) {
	tier.Long(t)
	node := startNode(t)
	port := testport.Reserve(t)
	t.Setenv("PCLUSTER_SERVE_HTTP_PORT", strconv.Itoa(port))
	t.Setenv("PCLUSTER_TIMEOUT", "1s")
	serve(t, "bank", newBank(), pc.Options{})
	awaitHTTP(t, port, "/readyz", http.StatusOK, "ok")
	node.Kill()
	defer node.Restart()
	for end := time.Now().Add(3 * time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) { // a poll fails meanwhile
		if status, body := get(port, "/readyz"); status != http.StatusOK {
			t.Fatalf("got %d %q", status, body)
		}
	}
}

func TestStandbyOfAnotherBuildIsReady(t *testing.T) {
	tier.Long(t)
	startNode(t)
	ofBuild := func(version string) pc.Options {
		return pc.Options{Replicated: true, Deterministic: true, Adjust: func(o *replica.Options) { o.Version = version }}
	}
	serve(t, "bank", newBank(), ofBuild("old"))
	cluster := connect(t)
	if err := cluster.Proxy("bank").Call(t.Context(), "deposit", nil, "ann", 10); err != nil {
		t.Fatal(err)
	}
	port := testport.Reserve(t)
	t.Setenv("PCLUSTER_SERVE_HTTP_PORT", strconv.Itoa(port))
	standby, _ := serve(t, "bank", newBank(), ofBuild("new"))
	awaitHTTP(t, port, "/readyz", http.StatusOK, "ok")
	members, err := cluster.Names.Members(t.Context(), "bank")
	if !slices.ContainsFunc(members, func(m naming.MemberHealth) bool { return m.URI == standby.String() && m.Standby }) {
		t.Errorf("got %+v, %v, want a standby", members, err)
	}
}

package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/gateway"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testcert"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// users are the authenticated callers.  Each has the permission that it is named after, for all
// names; "nobody" has none.
var users = []string{"nobody", "lookup", "register", "remove", "call", "publish", "subscribe", "lock", "admin", "all"}

// private is part of every name and topic that only callers with a permission may learn.
const private = "merger"

func userName(user string) string { return "user-" + user }

func secretOf(user string) string { return userName(user) + ":" + user + "-0123456789abcdef" }

// closedNode is a node that requires a client certificate and a secret, with an object and a topic.
type closedNode struct {
	t                         *testing.T
	uri                       python.URI
	http                      string
	dir, secrets              string
	node                      *Node
	admin                     *naming.Client // logged in as the user "all"
	withCert, noCert, foreign *tls.Config
	object                    python.URI

	mu         sync.Mutex // guards handshakes
	handshakes []any      // what the object's server has received
}

func startClosedNode(t *testing.T) *closedNode {
	t.Helper()
	n := &closedNode{t: t, dir: t.TempDir()}
	n.secrets = filepath.Join(n.dir, "secrets")
	n.setSecrets()
	ours, theirs := testcert.New(t, "ours"), testcert.New(t, "theirs")
	config := func(cert, key string) *tls.Config {
		files, err := certs.Open(certs.Options{Cert: cert, Key: key, CA: ours.File})
		if err != nil {
			t.Fatal(err)
		}
		return files.Config()
	}
	clientCert, clientKey := ours.Issue(t, "client")
	n.withCert, n.noCert, n.foreign = config(clientCert, clientKey), config("", ""), config(theirs.Issue(t, "client"))
	cert, key := ours.Issue(t, "node", "localhost", "127.0.0.1", "::1")
	files, err := certs.Open(certs.Options{Cert: cert, Key: key, CA: ours.File})
	check(t, err)
	cfg := single(t)
	cfg.HTTP = &HTTPConfig{Gateway: &gateway.Options{}, Profiler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
	cfg.TLS = files.Config
	cfg.AuditLog = filepath.Join(n.dir, "audit")
	cfg.Secret, err = auth.SecretFile(n.secrets)
	check(t, err)
	n.node = startNode(t, cfg)
	n.uri, n.http = n.node.URI(), n.node.HTTPAddr()

	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{ValidateHandshake: func(_ context.Context, handshake any) (any, error) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.handshakes = append(n.handshakes, handshake)
		return "hello", nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	serveUntilEnd(t, d)
	echo := expose.Method{Name: "echo", Func: func(context.Context, []any) (any, error) { return "echo", nil }}
	if n.object, err = d.Register("object", &expose.Servant{Class: "Object", Methods: []expose.Method{echo}}, expose.Options{}); err != nil {
		t.Fatal(err)
	}

	rules := "rules:\n"
	for _, user := range users[1:] {
		rules += fmt.Sprintf("  - {who: %s, may: %s}\n", userName(user), user)
	}
	asAdmin := core.ProxyOptions{TLS: n.withCert, Handshake: secretOf("all")}
	n.admin = clientOf(t, n.node, asAdmin)
	n.setRules(rules)
	check(t, n.admin.Register(t.Context(), "http."+private+".plan", n.object, naming.RegisterOptions{}))
	topics, err := events.NewClient([]string{n.node.Addr()}, events.ClientOptions{Proxy: asAdmin})
	check(t, err)
	defer topics.Close()
	check(t, topics.CreateTopic(t.Context(), private, events.TopicOptions{}))
	return n
}

// setSecrets gives the node the secrets of all users, and some more.
func (n *closedNode) setSecrets(more ...string) {
	for _, user := range users {
		more = append(more, secretOf(user))
	}
	writeFile(n.t, n.secrets, strings.Join(more, "\n")+"\n")
}

// setRules replaces the ACL.  An empty text restores the default.
func (n *closedNode) setRules(text string) {
	n.t.Helper()
	before, err := n.admin.Rules(n.t.Context())
	check(n.t, err)
	check(n.t, n.admin.SetRules(n.t.Context(), text, before.Revision))
}

// received returns the handshakes that the object's server has received since the last call.
func (n *closedNode) received() []any {
	n.mu.Lock()
	defer n.mu.Unlock()
	all := n.handshakes
	n.handshakes = nil
	return all
}

// credentials are what a caller presents.
type credentials struct {
	tls    *tls.Config // nil for plain TCP
	secret string
	cookie string // for HTTP only
}

func (n *closedNode) user(name string) credentials {
	return credentials{tls: n.withCert, secret: secretOf(name)}
}

// strangers are the callers that lack a required credential.  They may do only what is public.
func (n *closedNode) strangers() map[string]credentials {
	return map[string]credentials{
		"no TLS":                       {},
		"no credentials":               {tls: n.noCert},
		"certificate only":             {tls: n.withCert},
		"secret only":                  {tls: n.noCert, secret: secretOf("all")},
		"secret without TLS":           {secret: secretOf("all")},
		"wrong secret, no certificate": {tls: n.noCert, secret: "all:wrong"},
		"unknown session":              {tls: n.withCert, cookie: "pyro-cluster-" + strings.TrimPrefix(n.http, "localhost:") + "=x"},
	}
}

type response struct {
	status int
	body   string
	header http.Header
}

// client returns a function that makes HTTP requests, such as "GET /names", with the credentials.
// The body of a POST is the query.
func (n *closedNode) client(c credentials) func(request string) response {
	transport := &http.Transport{TLSClientConfig: c.tls}
	n.t.Cleanup(transport.CloseIdleConnections)
	return func(request string) response {
		n.t.Helper()
		method, path, _ := strings.Cut(request, " ")
		scheme, form := "https://", ""
		if c.tls == nil {
			scheme = "http://"
		}
		if method == http.MethodPost {
			path, form, _ = strings.Cut(path, "?")
		}
		r, err := http.NewRequestWithContext(n.t.Context(), method, scheme+n.http+path, strings.NewReader(form))
		if err != nil {
			n.t.Fatal(err)
		}
		r.Header = http.Header{"Content-Type": {"application/x-www-form-urlencoded"}, "Sec-Fetch-Site": {"same-origin"}, "Cookie": {c.cookie}}
		if c.secret != "" {
			r.Header.Set("Authorization", "Bearer "+c.secret)
		}
		answer, err := transport.RoundTrip(r)
		if err != nil {
			n.t.Fatalf("%s: %v", request, err)
		}
		defer answer.Body.Close()
		var body []byte
		if answer.Header.Get("Content-Type") != "text/event-stream" { // which never ends
			if body, err = io.ReadAll(answer.Body); err != nil {
				n.t.Fatalf("%s: %v", request, err)
			}
		}
		return response{answer.StatusCode, string(body), answer.Header}
	}
}

func (n *closedNode) proxy(object string, c credentials) *core.Proxy {
	uri := n.uri
	uri.Object = object
	p := core.NewProxy(uri, core.ProxyOptions{TLS: c.tls, Handshake: c.secret})
	n.t.Cleanup(func() { p.Close() })
	return p
}

// permits reports whether a row of the access tables admits a user.
func permits(who, user string) bool {
	if user == "register" && permits(who, "lookup") { // It implies the lookup.
		return true
	}
	return who == public || who == authenticated || user == "all" || slices.Contains(strings.Fields(who), user)
}

// TestAccess tries every route and every method of a node with every kind of caller, against the
// tables in access_table_test.go.
func TestAccess(t *testing.T) {
	t.Parallel()
	n := startClosedNode(t)
	n.client(n.user("call"))("GET /pyro/http." + private + ".plan/echo") // which puts the name into the metrics
	n.checkRoutesListed()
	n.checkRoutes()
	n.checkRouter()
	n.checkMethodsListed()
	n.checkMethods()
	n.checkAudit()
}

func (n *closedNode) checkRoutesListed() {
	patterns := n.node.ui.Patterns()
	for _, route := range n.node.routes() {
		patterns = append(patterns, route.Pattern)
	}
	mux, tried := http.NewServeMux(), map[string]bool{}
	patterns = slices.Compact(slices.Sorted(slices.Values(patterns)))
	for _, pattern := range patterns {
		mux.Handle(pattern, http.NotFoundHandler())
	}
	for request := range routeAccess {
		method, path, _ := strings.Cut(request, " ")
		r, _ := http.NewRequest(method, path, nil)
		_, pattern := mux.Handler(r)
		tried[pattern] = true
	}
	for _, pattern := range patterns {
		if !tried[pattern] {
			n.t.Errorf("route %q is not in routeAccess: decide who may use it", pattern)
		}
	}
}

func (n *closedNode) checkRoutes() {
	// Pages repeat the names in their own address, which reveals nothing.
	leaks := func(request string, r response) bool {
		return !strings.Contains(request, private) && strings.Contains(r.body, private)
	}
	for kind, c := range n.strangers() {
		do := n.client(c)
		for request, who := range routeAccess {
			r := do(request)
			refused := r.status == http.StatusForbidden && strings.HasPrefix(r.body, "403 Forbidden - sign in first")
			if refused == (who == public) || r.status == http.StatusUnauthorized || leaks(request, r) {
				n.t.Errorf("%s, %s: got %d %.100q, want it for %q only, and no names", request, kind, r.status, r.body, who)
			}
		}
	}
	wrong := n.client(credentials{tls: n.withCert, secret: "all:wrong"})
	for request := range routeAccess {
		if r := wrong(request); r.status != http.StatusUnauthorized {
			n.t.Errorf("%s, wrong secret: got %d, want 401", request, r.status)
		}
	}
	for _, user := range users {
		do := n.client(n.user(user))
		for request, who := range routeAccess {
			r := do(request)
			refused := r.status == http.StatusForbidden && strings.Contains(r.body, " may not ")
			if refused == permits(who, user) || r.status == http.StatusUnauthorized || strings.HasPrefix(r.body, "403 Forbidden - sign in") {
				n.t.Errorf("%s, user %s: got %d %.100q, want it for %q only", request, user, r.status, r.body, who)
			}
			if !permits("lookup subscribe", user) && leaks(request, r) {
				n.t.Errorf("%s, user %s: the response reveals a name", request, user)
			}
		}
	}
}

func (n *closedNode) checkMethodsListed() {
	var objects []string
	if err := n.proxy("Pyro.Daemon", n.user("all")).Call(n.t.Context(), "registered", &objects); err != nil {
		n.t.Fatal(err)
	}
	if listed := slices.Sorted(maps.Keys(methodAccess(n.object))); !slices.Equal(slices.Sorted(slices.Values(objects)), listed) {
		n.t.Errorf("the node has the objects %q, and methodAccess has %q", objects, listed)
	}
	for _, object := range objects {
		meta, err := n.proxy(object, n.user("all")).Metadata(n.t.Context())
		if err != nil {
			n.t.Fatal(err)
		}
		for _, member := range slices.Concat(meta.Methods, meta.Attrs) {
			if _, ok := methodAccess(n.object)[object][member]; !ok {
				n.t.Errorf("%s.%s is not in methodAccess: decide who may use it", object, member)
			}
		}
	}
}

func (n *closedNode) checkMethods() {
	ctx, strangers := n.t.Context(), n.strangers()
	strangers["wrong secret"] = credentials{tls: n.withCert, secret: "all:wrong"}
	strangers["certificate of another CA"] = credentials{tls: n.foreign, secret: secretOf("all")}
	for kind, c := range strangers {
		for _, object := range append(slices.Collect(maps.Keys(methodAccess(n.object))), "http."+private+".plan") {
			// Without a connection no method can be called.
			if _, err := n.proxy(object, c).Metadata(ctx); err == nil {
				n.t.Errorf("%s, %s: connected", object, kind)
			}
		}
	}
	if err := n.proxy("Pyro.MessageBus", n.user("all")).Call(ctx, "add_topic", nil, "bus"); err != nil {
		n.t.Fatal(err)
	}
	for _, user := range users {
		for object, methods := range methodAccess(n.object) {
			p := n.proxy(object, n.user(user))
			for method, row := range methods {
				var result any
				err := p.Call(ctx, method, &result, row.args...)
				if errors.Is(err, python.PermissionError) == permits(row.who, user) || errors.Is(err, python.TypeError) || errors.Is(err, python.AttributeError) {
					n.t.Errorf("%s.%s, user %s: got %v, want it for %q only", object, method, user, err, row.who)
				}
				if permits("lookup subscribe publish", user) {
					continue
				}
				if text := fmt.Sprintf("%s %v", result, err); strings.Contains(text, private) {
					n.t.Errorf("%s.%s, user %s: %.200q reveals a name", object, method, user, text)
				}
			}
		}
	}
}

func (n *closedNode) checkRouter() {
	ctx := n.t.Context()
	for _, user := range users {
		n.received()
		p := n.proxy("http."+private+".plan", n.user(user))
		_, err := p.Metadata(ctx)
		if !permits("lookup call", user) {
			_, unknown := n.proxy("http.unknown", n.user(user)).Metadata(ctx)
			for _, err := range []error{err, unknown} {
				if !errors.Is(err, core.ErrNotAdmitted) || !strings.Contains(err.Error(), user+" may not call:http.") {
					n.t.Errorf("router, user %s: got %v, want the same refusal whether the name exists or not", user, err)
				}
			}
			n.client(n.user(user))("GET /pyro/http." + private + ".plan/echo")
			if got := n.received(); len(got) > 0 {
				n.t.Errorf("user %s: the node connected to the object", user)
			}
			continue
		}
		if err := p.Call(ctx, "echo", nil); (err == nil) != permits("call", user) {
			n.t.Errorf("router, user %s: got %v", user, err)
		}
	}
}

// States are application data, which a backup without events did not have before release 0.6.
func TestStatesInABackupNeedThePermissionToSubscribe(t *testing.T) {
	t.Parallel()
	n := startClosedNode(t)
	n.setRules(fmt.Sprintf("rules: [{who: %s, may: all}, {who: %s, may: [lookup, lock]}]", userName("all"), userName("lock")))
	client := clientOf(t, n.node, core.ProxyOptions{TLS: n.withCert, Handshake: secretOf("lock")})
	check(t, client.BackupStates(t.Context(), io.Discard))

	topics, err := events.NewClient([]string{n.node.Addr()}, events.ClientOptions{Proxy: core.ProxyOptions{TLS: n.withCert, Handshake: secretOf("all")}})
	check(t, err)
	defer topics.Close()
	check(t, topics.CreateTopic(t.Context(), "replica.bank", events.TopicOptions{Settings: events.ObjectLog}))
	_, err = topics.Append(t.Context(), "replica.bank", events.NewEvent{Message: private})
	check(t, err)
	if err := client.BackupStates(t.Context(), io.Discard); !errors.Is(err, python.PermissionError) {
		t.Errorf("got %v, want a PermissionError", err)
	}
	check(t, client.Backup(t.Context(), io.Discard, false))
	check(t, n.admin.BackupStates(t.Context(), io.Discard))
}

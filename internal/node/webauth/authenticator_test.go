package webauth

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/internal/node/authn"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testcert"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// serve serves pages that tell who asks, and let people sign in.
func serve(t *testing.T, opts Options) (d *Authenticator, address string) {
	t.Helper()
	opts.Logger = slog.New(slog.DiscardHandler)
	d = New(opts)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		c, _ := acl.CallerFrom(r.Context())
		fmt.Fprintf(w, "%s stranger=%v local=%v", c.Name, c.Stranger, c.Local)
	})
	mux.HandleFunc("/in", func(w http.ResponseWriter, r *http.Request) {
		if err := d.SignIn(w, r, r.FormValue("secret")); err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
		}
	})
	mux.HandleFunc("/out", func(w http.ResponseWriter, r *http.Request) { d.SignOut(w, r) })
	server := &http.Server{Handler: d.Guard(mux), ErrorLog: slog.NewLogLogger(slog.DiscardHandler, 0)}
	served := make(chan struct{})
	listener := d.Listen(l)
	go func() {
		defer close(served)
		server.Serve(listener)
	}()
	t.Cleanup(func() {
		server.Close()
		<-served
	})
	return d, l.Addr().String()
}

func get(t *testing.T, c *http.Client, url string, header http.Header) (status int, body string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	if header != nil {
		r.Header = header
	}
	answer, err := c.Do(r)
	if err != nil {
		return 0, err.Error()
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	return answer.StatusCode, strings.TrimSpace(string(text))
}

func secretOf(t *testing.T, secrets ...string) auth.Check {
	t.Helper()
	check, err := auth.Secret(secrets...)
	if err != nil {
		t.Fatal(err)
	}
	return check
}

func newClient(t *testing.T, config *tls.Config) *http.Client {
	jar, _ := cookiejar.New(nil)
	transport := &http.Transport{TLSClientConfig: config}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, Jar: jar}
}

func TestCredentials(t *testing.T) {
	t.Parallel()
	_, open := serve(t, Options{})
	_, closed := serve(t, Options{Policy: authn.Policy{Secret: secretOf(t, "joe:geheim", "nameless")}})
	basic := func(user, password string) http.Header {
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.SetBasicAuth(user, password)
		return r.Header
	}
	for _, tt := range []struct {
		name, address string
		header        http.Header
		status        int
		want          string
	}{
		{"open", open, nil, 200, " stranger=false local=false"}, // a browser may act for a page of somebody else
		{"open, a secret", open, basic("joe", "geheim"), 200, " stranger=false local=false"},
		{"none", closed, nil, 200, " stranger=true local=false"},
		{"basic", closed, basic("joe", "geheim"), 200, "joe stranger=false local=false"},
		{"bearer", closed, http.Header{"Authorization": {"Bearer joe:geheim"}}, 200, "joe stranger=false local=false"},
		{"without a name", closed, basic("", "nameless"), 200, " stranger=false local=false"},
		{"wrong", closed, basic("joe", "x"), 401, "access denied"},
		{"wrong name", closed, basic("ann", "geheim"), 401, "access denied"},
	} {
		if status, got := get(t, newClient(t, nil), "http://"+tt.address, tt.header); status != tt.status || got != strings.TrimSpace(tt.want) {
			t.Errorf("%s: got %d %q, want %d %q", tt.name, status, got, tt.status, tt.want)
		}
	}
}

func TestSecretOverRemotePlainHTTP(t *testing.T) {
	t.Parallel()
	closed := authn.Policy{Secret: secretOf(t, "joe:geheim")}
	for name, tt := range map[string]struct {
		opts Options
		user string
		err  error
	}{
		"no TLS":             {Options{Policy: closed}, "joe", nil},
		"TLS is optional":    {Options{Policy: closed, TLS: new(tls.Config), TLSOptional: true}, "joe", nil},
		"TLS is required":    {Options{Policy: closed, TLS: new(tls.Config)}, "", errPlain},
		"open":               {Options{}, "", nil},
		"open, but with TLS": {Options{TLS: new(tls.Config)}, "", nil},
	} {
		tt.opts.Logger = slog.New(slog.DiscardHandler)
		a := New(tt.opts)
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.SetBasicAuth("joe", "geheim")
		if c, err := a.caller(r); c.Name != tt.user || err != tt.err {
			t.Errorf("%s: got %q, %v, want %q, %v", name, c.Name, err, tt.user, tt.err)
		}
		if err := a.SignIn(httptest.NewRecorder(), r, "joe:geheim"); (err == nil) != (tt.user != "") {
			t.Errorf("%s: signing in returned %v", name, err)
		}
	}
}

func TestSignIn(t *testing.T) {
	t.Parallel()
	d, address := serve(t, Options{Policy: authn.Policy{Secret: secretOf(t, "joe:geheim", "nameless")}, Port: 9093})
	url := "http://" + address
	c := newClient(t, nil)
	for _, secret := range []string{"", "x", "joe:x", "nameless"} {
		if status, _ := get(t, c, url+"/in?secret="+secret, nil); status != http.StatusForbidden {
			t.Errorf("secret %q: got %d", secret, status)
		}
	}
	get(t, c, url+"/in?secret=joe:geheim", nil)
	if _, got := get(t, c, url, nil); got != "joe stranger=false local=false" {
		t.Errorf("signed in: got %q", got)
	}
	for site, want := range map[string]string{"": "stranger=true local=false", "same-site": "stranger=true local=false", "same-origin": "joe stranger=false local=false"} {
		if _, got := get(t, c, url+"/pyro/http.bank/close", http.Header{"Sec-Fetch-Site": {site}}); got != want {
			t.Errorf("a call from a page, %q: got %q, want %q", site, got, want)
		}
	}
	get(t, c, url+"/out", nil)
	if _, got := get(t, c, url, nil); got != "stranger=true local=false" {
		t.Errorf("signed out: got %q", got)
	}
	ticket, err := d.Ticket(acl.WithCaller(t.Context(), acl.Caller{Local: true}))
	if err != nil {
		t.Fatal(err)
	}
	get(t, c, url+"/in?secret="+ticket, nil)
	if _, got := get(t, c, url, nil); got != "stranger=false local=true" {
		t.Errorf("with a ticket: got %q", got)
	}
	if status, _ := get(t, newClient(t, nil), url+"/in?secret="+ticket, nil); status != http.StatusForbidden {
		t.Errorf("the ticket again: got %d", status)
	}
	if _, err := d.Ticket(acl.WithCaller(t.Context(), acl.Caller{Address: "10.0.0.7:1"})); err == nil {
		t.Error("a ticket for a caller without a name")
	}
	if _, err := d.Ticket(context.Background()); err == nil {
		t.Error("a ticket for nobody")
	}
}

func TestTLS(t *testing.T) {
	t.Parallel()
	ours := testcert.New(t, "ours")
	cert, key := ours.Issue(t, "node", "localhost", "127.0.0.1")
	files, err := certs.Open(certs.Options{Cert: cert, Key: key, CA: ours.File})
	if err != nil {
		t.Fatal(err)
	}
	_, address := serve(t, Options{TLS: files.Server(), Policy: authn.Policy{Certificate: true}})
	_, withSecret := serve(t, Options{TLS: files.Server(), Policy: authn.Policy{Secret: secretOf(t, "ann:geheim")}})
	joeCert, joeKey := ours.Issue(t, "joe")
	joe, err := certs.Open(certs.Options{Cert: joeCert, Key: joeKey, CA: ours.File})
	if err != nil {
		t.Fatal(err)
	}
	anonymous := joe.Config().Clone()
	anonymous.Certificates, anonymous.GetClientCertificate = nil, nil
	if _, got := get(t, newClient(t, joe.Config()), "https://"+withSecret, nil); got != "stranger=true local=false" {
		t.Errorf("a certificate without the secret: got %q", got)
	}
	for _, tt := range []struct {
		name, url string
		config    *tls.Config
		want      string
	}{
		{"plain", "http://", nil, "stranger=true local=false"},
		{"TLS", "https://", anonymous, "stranger=true local=false"},
		{"a certificate", "https://", joe.Config(), "joe stranger=false local=false"},
	} {
		if _, got := get(t, newClient(t, tt.config), tt.url+address, nil); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}

// Nobody stays signed in for ever, and the memory for sessions is bounded.
func TestSessionsEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSessions()
		first := s.begin(caller{})
		ticket := s.issue(caller{})
		time.Sleep(ticketTTL + time.Second)
		if _, ok := s.useTicket(ticket); ok {
			t.Error("an old ticket is good")
		}
		if _, ok := s.find(first); !ok {
			t.Error("the session has ended early")
		}
		for range maxSessions {
			s.begin(caller{})
		}
		if _, ok := s.find(first); ok || len(s.byID) != maxSessions {
			t.Errorf("%d sessions, the oldest is among them: %v", len(s.byID), ok)
		}
		last := s.begin(caller{})
		time.Sleep(sessionTTL + time.Second)
		if _, ok := s.find(last); ok {
			t.Error("a session never ends")
		}
	})
}

// A streaming response ends when the secret of its request is removed.
func TestStreamEndsWithSecret(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var removed atomic.Bool
		d := New(Options{Policy: authn.Policy{Secret: func(context.Context, any) error {
			if removed.Load() {
				return errDenied
			}
			return nil
		}}})
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.Header.Set("Authorization", "Bearer joe:geheim")
		served := false
		d.Guard(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			served = true
			time.Sleep(time.Minute)
			if r.Context().Err() != nil {
				t.Error("the request ended while its secret was valid")
			}
			removed.Store(true)
			time.Sleep(4 * authn.RecheckInterval)
			if r.Context().Err() == nil {
				t.Error("the request outlives its secret")
			}
		})).ServeHTTP(httptest.NewRecorder(), r)
		if !served {
			t.Error("the request was refused")
		}
	})
}

// A browser without credentials is sent to the sign-in form; a program is told what to send.
func TestRefusal(t *testing.T) {
	t.Parallel()
	refused := 0
	d := New(Options{Policy: authn.Policy{Secret: secretOf(t, "joe:geheim"), Certificate: true}, Refused: func(*http.Request) { refused++ }})
	handler := d.Handler([]Route{{Pattern: "/", Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the handler ran") })}})
	for _, tt := range []struct {
		path, accept string
		status       int
		want         string
	}{
		{"/names?q=a", "text/html", http.StatusSeeOther, "/sign-in?next=%2Fnames%3Fq%3Da"},
		{"/names", "*/*", http.StatusForbidden, "send a client certificate and a secret"},
		{"/pyro/http.bank/close", "text/html", http.StatusForbidden, "sign in first"},
	} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, tt.path, nil)
		r.Header.Set("Accept", tt.accept)
		if handler.ServeHTTP(w, r); w.Code != tt.status || !strings.Contains(w.Body.String(), tt.want) {
			t.Errorf("%s, %s: got %d %q, want %d and %q", tt.path, tt.accept, w.Code, w.Body, tt.status, tt.want)
		}
	}
	if refused != 3 {
		t.Errorf("%d refusals were reported, want 3", refused)
	}
}

// A service mesh's sidecar forwards other machines' requests from a loopback address.
func TestPlainSecretsNeedLoopbackAtBothEnds(t *testing.T) {
	t.Parallel()
	secret, err := auth.Secret("joe:0123456789")
	if err != nil {
		t.Fatal(err)
	}
	a := New(Options{TLS: &tls.Config{}, Policy: authn.Policy{Secret: secret}, Logger: slog.New(slog.DiscardHandler)})
	for dialed, want := range map[string]int{"127.0.0.1": http.StatusOK, "198.51.100.1": http.StatusUnauthorized} {
		ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP(dialed), Port: 9093})
		r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil)
		r.RemoteAddr = "127.0.0.6:40000"
		r.SetBasicAuth("joe", "0123456789")
		w := httptest.NewRecorder()
		a.Guard(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(w, r)
		if w.Code != want {
			t.Errorf("to %s: got status %d, want %d", dialed, w.Code, want)
		}
	}
}

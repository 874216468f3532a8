package server

import (
	"net/http"
	"net/url"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

func tokenOf(t *testing.T, secret string) string {
	t.Helper()
	name, key, _ := strings.Cut(secret, ":")
	token, err := auth.Signer{Name: name, Key: []byte(key)}.Token()
	if err != nil {
		t.Fatal(err)
	}
	return token
}

// A web session ends with the secret that began it, even if the user has another one.
func TestSessionEndsWithSecret(t *testing.T) {
	t.Parallel()
	n := startClosedNode(t)
	old := userName("all") + ":old-0123456789abcdef"
	n.setSecrets(old)
	signIn := func(c credentials, secret string) (cookie string) {
		cookie, _, _ = strings.Cut(n.client(c)("POST /sign-in?secret="+url.QueryEscape(secret)).header.Get("Set-Cookie"), ";")
		return cookie
	}
	connected := n.proxy("Pyro.Cluster", credentials{tls: n.withCert, secret: old})
	ticket := func() string {
		var link string
		if err := connected.Call(t.Context(), "sign_in", &link); err != nil {
			t.Fatal(err)
		}
		_, ticket, _ := strings.Cut(link, "ticket=")
		return ticket
	}
	withCert, browser := credentials{tls: n.withCert}, credentials{tls: n.noCert}
	if signIn(browser, old) != "" {
		t.Error("signed in with a secret but no certificate")
	}
	sessions := map[string]string{
		"secret": signIn(withCert, old), "token": signIn(withCert, tokenOf(t, old)), "ticket": signIn(browser, ticket()),
	}
	other := signIn(withCert, secretOf("all"))
	check := func(kind, cookie string, want int) {
		t.Helper()
		for _, request := range []string{"GET /names", "GET /pyro/http." + private + ".plan/echo"} {
			if r := n.client(credentials{tls: n.noCert, cookie: cookie})(request); r.status != want {
				t.Errorf("%s, session by %s: got %d, want %d", request, kind, r.status, want)
			}
		}
	}
	for kind, cookie := range sessions {
		check(kind, cookie, http.StatusOK)
	}
	n.setSecrets()
	for kind, cookie := range sessions {
		check("removed "+kind, cookie, http.StatusForbidden)
	}
	check("another secret", other, http.StatusOK)
	if signIn(browser, ticket()) != "" {
		t.Error("a connection whose secret was removed can still begin sessions")
	}
}

func TestRouterKeepsNamedSecrets(t *testing.T) {
	t.Parallel()
	n := startClosedNode(t)
	n.setSecrets("shared-0123456789")
	n.setRules("")
	secret := secretOf("call")
	type dict = map[string]any
	for _, tt := range []struct {
		name       string
		sent, want any
	}{
		{"named secret", secret, "hello"},
		{"as bytes", []byte(secret), "hello"},
		{"token", tokenOf(t, secret), "hello"},
		{"dict", dict{"secret": secret, "user": "joe", "password": "a:b"}, dict{"user": "joe", "password": "a:b"}},
		{"token and secret", dict{"token": tokenOf(t, secret), "secret": secretOf("all")}, dict{}},
		{"the server's own secret", dict{"token": tokenOf(t, secret), "secret": "joe:other"}, dict{"secret": "joe:other"}},
		{"shared secret", "shared-0123456789", "shared-0123456789"},
		{"shared secret in a dict", dict{"secret": "shared-0123456789"}, dict{"secret": "shared-0123456789"}},
	} {
		uri := n.uri
		uri.Object = "http." + private + ".plan"
		p := core.NewProxy(uri, core.ProxyOptions{TLS: n.withCert, Handshake: tt.sent})
		err := p.Call(t.Context(), "echo", nil)
		p.Close()
		if got := n.received(); err != nil || len(got) == 0 || !reflect.DeepEqual(got[0], tt.want) {
			t.Errorf("%s: the server received %#v (%v), want %#v", tt.name, got, err, tt.want)
		}
	}
}

func TestMetricsOfClosedNode(t *testing.T) {
	t.Parallel()
	n := startClosedNode(t)
	object := "http." + private + ".plan"
	check(t, n.admin.Register(t.Context(), "http.refused", n.object, naming.RegisterOptions{}))
	for _, c := range []credentials{{}, n.user("nobody"), n.user("lookup")} {
		n.client(c)("GET /pyro/http.refused/echo")
	}
	n.proxy("http.refused", n.user("nobody")).Call(t.Context(), "echo", nil)
	n.client(n.user("all"))("GET /pyro/http.typo/echo")
	n.proxy("http.typo", n.user("all")).Call(t.Context(), "echo", nil)
	n.client(n.user("all"))("GET /pyro/" + object + "/echo")

	anonymous := n.client(credentials{})("GET /metrics").body
	full := n.client(n.user("lookup"))("GET /metrics").body
	if found := regexp.MustCompile(`http\.(refused|typo)`).FindString(full); found != "" {
		t.Errorf("%s has series, though no call to it was made", found)
	}
	for _, series := range []string{`pyro_failover_calls_total{group="`, `pyro_topic_events{topic="`} {
		if !strings.Contains(anonymous, series+"hidden-") || strings.Contains(full, series+"hidden-") || !strings.Contains(full, series) {
			t.Errorf("%s: want a pseudonym in anonymous scrapes only", series)
		}
	}

	for user, seesNames := range map[string]bool{"nobody": false, "lookup": true} {
		var text string
		check(t, n.proxy(naming.AdminID, n.user(user)).Call(t.Context(), "metrics", &text))
		if strings.Contains(text, object) != seesNames {
			t.Errorf("the metrics by Pyro, for %s: want names: %v", user, seesNames)
		}
	}

	// Calls to a name that has disappeared are an outage.
	_, err := n.admin.Remove(t.Context(), object)
	check(t, err)
	n.proxy(object, n.user("all")).Call(t.Context(), "echo", nil)
	if want := `pyro_failover_calls_total{group="` + object + `",outcome="not_executed"} 1`; !strings.Contains(n.client(n.user("all"))("GET /metrics").body, want) {
		t.Errorf("got no %s", want)
	}
}

func TestMetricsMethodObeysACLOfOpenCluster(t *testing.T) {
	t.Parallel()
	cfg := single(t)
	cfg.ACL = "rules: [{who: ann, may: all}]"
	uri := startNode(t, cfg).URI()
	uri.Object = naming.AdminID
	node := core.NewProxy(uri, core.ProxyOptions{})
	defer node.Close()
	if err := node.Call(t.Context(), "metrics", nil); err == nil || !strings.Contains(err.Error(), "needs lookup") {
		t.Errorf("got %v, want a refusal", err)
	}
}

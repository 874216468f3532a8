//go:build browser

package browser

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

// TestReverseProxy uses a node through a proxy that has a name of its own and ends TLS.
func TestReverseProxy(t *testing.T) {
	front := httptest.NewUnstartedServer(nil)
	base := "https://" + strings.Replace(front.Listener.Addr().String(), "127.0.0.1", "ui.test", 1)
	c := start(t, &spawn.Cluster{Program: e2e.Program(t), Dir: t.TempDir(), Flags: []string{"--gateway-cors", base}}, 1)
	_, topics := furnish(t, c)
	node, err := url.Parse(pageOf(t, c.Addresses()[0]))
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(node)
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) {
		http.Error(w, "Bad Gateway", http.StatusBadGateway)
	}
	front.Config.Handler = proxy
	front.StartTLS()
	t.Cleanup(front.Close)

	x := open(t, launch(t, acceptCertificates, chromedp.Flag("host-resolver-rules", "MAP ui.test 127.0.0.1"), chromedp.Flag("no-proxy-server", true)), base, desk)
	x.signInByLink(c)
	if cookies := call(x, network.GetCookies, network.GetCookiesParams{}).Cookies; len(cookies) != 1 || !cookies[0].Secure {
		t.Error("want one cookie, which the browser sends only over TLS")
	}
	x.visit("/change?do=unregister&name=clock")
	x.click("main form button")
	x.await(waitTimeout, "#note", "clock is unregistered")

	x.visit("/topic?name=chat")
	x.await(waitTimeout, "#live .state.ok", "Live")
	publish(t, topics, "chat", "before")
	x.awaitRows("before")
	if err := c.Kill(0); err != nil {
		t.Fatal(err)
	}
	x.await(waitTimeout, "#lost", "is unreachable")
	x.shot("behind-a-proxy")
	relaunch(t, c, 0)
	x.await(waitTimeout, "#live .state.ok", "Live")
	publish(t, topics, "chat", "after")
	x.await(waitTimeout, "#events", "after")
	x.await(waitTimeout, "#events", "before")
	x.await(waitTimeout, "#events", "The list was interrupted")
	x.clean("502", "503", "net::ERR_") // of the restart
}

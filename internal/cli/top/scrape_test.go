package top

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
)

func TestErrorNamesHTTPProxy(t *testing.T) {
	refusing := httptest.NewServer(http.NotFoundHandler())
	defer refusing.Close()
	proxy := &url.URL{Scheme: "http", User: url.UserPassword("ann", "sesame"), Host: refusing.Listener.Addr().String()}
	client := &http.Client{Transport: &http.Transport{Proxy: http.ProxyURL(proxy)}}
	defer client.CloseIdleConnections()
	_, err := scrape(t.Context(), client, "localhost:1")
	if err == nil || !strings.Contains(err.Error(), "HTTP proxy "+proxy.Host) || strings.Contains(err.Error(), "sesame") {
		t.Errorf("got %v, want an error that names the proxy without its password", err)
	}
}

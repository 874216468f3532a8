package gateway

import (
	"net/http"
	"testing"
)

// TestRequestsWithoutOrigin covers what pages send without the header Origin: images, links and
// prefetches.
func TestRequestsWithoutOrigin(t *testing.T) {
	t.Parallel()
	w := newTestbed(t, Options{Hosts: []string{"node1"}, Origins: []string{"https://bank.example"}})
	const (
		chromium = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/156.0.0.0 Safari/537.36"
		firefox  = "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0"
		shell    = "Mozilla/5.0 (Windows NT 10.0; Microsoft Windows 10.0.22631; en-US) PowerShell/7.4.1"
		other    = "http://other.example/"
	)
	for _, c := range []struct {
		name    string
		header  []string
		allowed bool
	}{
		{"an image of another site", []string{"Host", "0.0.0.0:9093", "Referer", other}, false},
		{"the same by the machine's name", []string{"Host", "node1:9093", "Referer", other}, false},
		{"no Referer, unspecified address", []string{"Host", "0.0.0.0:9093", "User-Agent", chromium}, false},
		{"no Referer, unspecified IPv6 address", []string{"Host", "[::]:9093", "User-Agent", firefox}, false},
		{"no Referer, mapped address", []string{"Host", "[::ffff:7f00:1]:9093", "User-Agent", chromium}, false},
		{"no Referer, no User-Agent", []string{"Host", "0.0.0.0:9093", "User-Agent", ""}, false},
		{"no Referer, the machine's name", []string{"Host", "node1:9093", "User-Agent", firefox}, false},
		{"a prefetch", []string{"Sec-Fetch-Site", "none", "Sec-Purpose", "prefetch"}, false},
		{"a prerender", []string{"Sec-Fetch-Site", "none", "Sec-Purpose", "prefetch;prerender"}, false},
		{"a prefetch of an older browser", []string{"Purpose", "prefetch"}, false},
		{"a navigation that another site began", []string{"Sec-Fetch-Site", "none", "Referer", other}, false},

		{"the address bar", []string{"Host", "localhost:9093", "User-Agent", chromium, "Sec-Fetch-Site", "none"}, true},
		{"a browser without fetch metadata on localhost", []string{"Host", "localhost:9093", "User-Agent", firefox}, true},
		{"a link on the gateway's page", []string{"Host", "node1:9093", "User-Agent", chromium, "Referer", "http://node1:9093/pyro/"}, true},
		{"a page of an allowed site", []string{"Host", "node1:9093", "User-Agent", chromium, "Referer", "https://bank.example/app"}, true},
		{"curl to the unspecified address", []string{"Host", "0.0.0.0:9093", "User-Agent", "curl/8.5.0"}, true},
		{"PowerShell", []string{"Host", "node1:9093", "User-Agent", shell}, true},
		{"a program without a User-Agent", []string{"Host", "node1:9093", "User-Agent", ""}, true},
	} {
		want := http.StatusForbidden
		if c.allowed {
			want = http.StatusOK
		}
		if status, body := w.get(t, "http.shop/open", c.header...); status != want {
			t.Errorf("%s: got %d %s, want %d", c.name, status, body, want)
		}
	}
}

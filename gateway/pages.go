package gateway

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// pages knows which web pages may call objects.
//
// A browser lets a page of any site send requests to any address that the browser can reach, such
// as localhost.  It says which site the page is of, and a GET runs a method here, so the gateway
// has to look.  Browsers send the header Origin with every POST, and with a GET whose answer the
// page wants to read.  Of all other requests they say in Sec-Fetch-Site where they come from, but
// only to localhost and by TLS.
type pages struct {
	any     bool
	origins []string // such as "https://bank.example.org", in lower case
	hosts   []string // names of this machine and of the origins
}

func newPages(origins, hosts []string) (pages, error) {
	p := pages{hosts: slices.Clone(hosts)}
	for _, origin := range origins {
		if origin == "*" {
			p.any = true
			continue
		}
		u, err := url.Parse(strings.TrimSuffix(origin, "/"))
		if err != nil || u.Host == "" || u.Scheme == "" || u.Path != "" || u.RawQuery != "" {
			return p, fmt.Errorf(`gateway: origin %q: want "*" or the address of a site without a path, such as https://bank.example.org`, origin)
		}
		p.origins = append(p.origins, strings.ToLower(u.Scheme+"://"+u.Host))
		p.hosts = append(p.hosts, u.Hostname())
	}
	return p, nil
}

// announce tells browsers which pages may read the answer (CORS).
func (p *pages) announce(h http.Header, r *http.Request) {
	allowed := ""
	switch {
	case p.any:
		allowed = "*"
	case len(p.origins) == 1:
		allowed = p.origins[0]
	case len(p.origins) > 1:
		h.Add("Vary", "Origin")
		if origin := strings.ToLower(r.Header.Get("Origin")); slices.Contains(p.origins, origin) {
			allowed = origin
		}
	}
	if allowed == "" {
		return
	}
	h.Set("Access-Control-Allow-Origin", allowed)
	h.Set("Access-Control-Allow-Methods", "GET, POST, OPTIONS")
	h.Set("Access-Control-Allow-Headers", "Content-Type, Authorization, X-Pyro-Options, X-Pyro-Correlation-Id, X-Pyro-Gateway-Key, X-Pyro-Timeout")
	h.Set("Access-Control-Expose-Headers", "X-Pyro-Correlation-Id")
}

// checkCaller refuses requests of pages that may not call objects.
func (p *pages) checkCaller(r *http.Request) error {
	origin := strings.ToLower(r.Header.Get("Origin"))
	site := r.Header.Get("Sec-Fetch-Site")
	switch {
	case p.any, slices.Contains(p.origins, origin):
		return nil
	case origin != "":
		if u, err := url.Parse(origin); err == nil && u.Host != "" && strings.EqualFold(u.Host, r.Host) {
			return nil
		}
	case site == "" || site == "none" || site == "same-origin":
		return nil
	default:
		origin = "another site"
	}
	return &refusal{http.StatusForbidden, fmt.Sprintf("403 Forbidden - a page of %s may not call objects here: the gateway needs the option that allows it (--gateway-cors)", origin)}
}

// CheckHost returns an error for a request that the gateway would refuse since it reaches a
// loopback address under a name that is neither among Hosts nor in Origins.  It is for other pages
// of the same port.
func (o Options) CheckHost(r *http.Request) error {
	p, err := newPages(o.Origins, o.Hosts)
	if err != nil {
		return err
	}
	return p.checkHost(r)
}

// checkHost refuses requests that reach a loopback address under a name that is not known to be
// this machine's.
func (p *pages) checkHost(r *http.Request) error {
	local, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	if !ok || p.any {
		return nil
	}
	address, err := netip.ParseAddrPort(local.String())
	if err != nil || !address.Addr().Unmap().IsLoopback() {
		return nil
	}
	host := r.Host
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	host = strings.TrimSuffix(strings.ToLower(strings.Trim(host, "[]")), ".")
	if _, err := netip.ParseAddr(host); err == nil || host == "" || host == "localhost" || strings.HasSuffix(host, ".localhost") {
		return nil
	}
	if slices.ContainsFunc(p.hosts, func(own string) bool { return strings.EqualFold(own, host) }) {
		return nil
	}
	return &refusal{http.StatusForbidden, fmt.Sprintf("403 Forbidden - this machine is not known as %s: call it localhost, or allow https://%s (--gateway-cors)", host, host)}
}

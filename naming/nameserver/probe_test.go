package nameserver

import (
	"crypto/tls"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testcert"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
)

func TestProbesWithAndWithoutTLS(t *testing.T) {
	t.Parallel()
	member := func(ca *testcert.Authority) python.URI {
		var opts core.DaemonOptions
		if ca != nil {
			cert, key := ca.Issue(t, "localhost", "127.0.0.1")
			files, err := certs.Open(certs.Options{Cert: cert, Key: key})
			if err != nil {
				t.Fatal(err)
			}
			opts.TLS = files.Server()
		}
		d := namingtest.Listen(t, opts)
		namingtest.Serve(t, d, make(chan struct{}))
		return d.URI(daemonID)
	}
	ca := testcert.New(t, "ca")
	files, err := certs.Open(certs.Options{CA: ca.File})
	if err != nil {
		t.Fatal(err)
	}
	plain, secure, stranger := member(nil), member(ca), member(testcert.New(t, "other"))
	for _, config := range []*tls.Config{nil, files.Config()} {
		c := newProbeClient(core.ProxyOptions{TLS: config})
		expiries := map[python.URI]time.Time{}
		c.sawCertificate = func(server python.URI, expires time.Time) { expiries[server] = expires }
		for _, uri := range []python.URI{plain, secure, plain, secure} {
			if err := c.connect(t.Context(), uri); err != nil {
				t.Errorf("node with TLS %t, member with TLS %t: %v", config != nil, uri == secure, err)
			}
			if _, err := c.registered(t.Context(), uri); err != nil {
				t.Errorf("node with TLS %t, objects of member with TLS %t: %v", config != nil, uri == secure, err)
			}
		}
		if len(expiries) != 1 || !expiries[secure].After(time.Now()) {
			t.Errorf("node with TLS %t: got the expiries %v, want one of %v", config != nil, expiries, secure)
		}
		if err := c.connect(t.Context(), stranger); config != nil && (classifyProbe(err) != probeNoAnswer || !strings.Contains(err.Error(), "certificate")) {
			t.Errorf("a certificate that the node does not trust: got %v, want a verdict that says so", err)
		}
	}

	later := files.Config().Clone()
	later.Time = func() time.Time { return time.Now().AddDate(100, 0, 0) }
	c := newProbeClient(core.ProxyOptions{TLS: later})
	var expiry time.Time
	c.sawCertificate = func(_ python.URI, expires time.Time) { expiry = expires }
	if err := c.connect(t.Context(), secure); err == nil || expiry.IsZero() {
		t.Errorf("a certificate that has expired: got %v and the expiry %v, want both", err, expiry)
	}
}

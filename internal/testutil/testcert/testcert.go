// Package testcert makes certificates for tests, in directories of theirs.
package testcert

import (
	"crypto/x509"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/authority"
)

// Authority signs certificates.
type Authority struct {
	File string // its own certificate, PEM
	Pool *x509.CertPool

	authority *authority.Authority
}

// New makes a CA in a directory of the test.
func New(t testing.TB, name string) *Authority {
	t.Helper()
	a, err := authority.New(name, time.Now().Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(a.Certificate)
	file := filepath.Join(t.TempDir(), "ca.pem")
	write(t, file, authority.EncodeCertificate(a.Certificate))
	return &Authority{File: file, Pool: pool, authority: a}
}

// Issue writes a certificate, for servers and clients, and its key.  The name is the common name;
// the others are alternative names: IP addresses, URIs, or names of hosts.
func (a *Authority) Issue(t testing.TB, name string, others ...string) (certFile, keyFile string) {
	t.Helper()
	r := authority.Request{Name: name, Until: time.Now().Add(time.Hour)}
	for _, other := range others {
		if u, err := url.Parse(other); err == nil && u.Scheme != "" && !authority.IsHost(other) {
			r.URIs = append(r.URIs, other)
		} else {
			r.Hosts = append(r.Hosts, other)
		}
	}
	return a.IssueFor(t, r)
}

// IssueFor does the same with all that can be said about a certificate, such as when it ended.
func (a *Authority) IssueFor(t testing.TB, r authority.Request) (certFile, keyFile string) {
	t.Helper()
	c, key, err := a.authority.Issue(r)
	if err != nil {
		t.Fatal(err)
	}
	text, err := authority.EncodeKey(key)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	certFile, keyFile = filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	write(t, certFile, authority.EncodeCertificate(c))
	write(t, keyFile, text)
	return certFile, keyFile
}

func write(t testing.TB, file string, text []byte) {
	t.Helper()
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
}

// Package authority is the certificate authority (CA) of a cluster.  An [Authority] signs
// certificates in memory, and a [Dir] stores a CA and its certificates in a directory.  The command
// "pyro-cluster tls" is a thin layer above that, and tests use the package too.
//
// All keys are ECDSA keys on the curve P-256, which Go, OpenSSL and Python accept everywhere.
package authority

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"time"
)

// slack is how far a certificate is backdated, to allow for clock skew.
const slack = time.Hour

// Authority is a CA with its private key.
type Authority struct {
	Certificate *x509.Certificate

	key crypto.Signer
}

// New creates a CA with a new key.  Its certificate expires at the given time.
func New(name string, until time.Time) (*Authority, error) {
	key, err := newKey()
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-slack), NotAfter: until,
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	a := &Authority{Certificate: template, key: key}
	a.Certificate, err = a.sign(template, key.Public())
	return a, err
}

// Request describes a certificate to issue.
type Request struct {
	// Name is the common name.  For a client it is the name in the ACL.
	Name string
	// Hosts are the names and IP addresses under which a server is reached; a name may begin with
	// "*.".
	Hosts []string
	// URIs are further subject alternative names.  Nodes identify each other by one.
	URIs []string
	// ClientOnly makes a certificate that no server can use.
	ClientOnly bool
	// From and Until are the validity period.  A zero From means now, less an hour for clock skew.
	// Until is capped at the CA's own expiry.
	From, Until time.Time
}

// Issue makes a key and signs a certificate for it.
func (a *Authority) Issue(r Request) (*x509.Certificate, crypto.Signer, error) {
	template, err := r.template()
	if err != nil {
		return nil, nil, err
	}
	key, err := newKey()
	if err != nil {
		return nil, nil, err
	}
	c, err := a.sign(template, key.Public())
	return c, key, err
}

// Renew signs a certificate with the names, uses and key of an old one.
func (a *Authority) Renew(old *x509.Certificate, until time.Time) (*x509.Certificate, error) {
	return a.sign(&x509.Certificate{
		Subject: old.Subject, NotBefore: time.Now().Add(-slack), NotAfter: until, KeyUsage: old.KeyUsage, ExtKeyUsage: old.ExtKeyUsage,
		DNSNames: old.DNSNames, IPAddresses: old.IPAddresses, URIs: old.URIs, EmailAddresses: old.EmailAddresses,
		IsCA: old.IsCA, BasicConstraintsValid: true, MaxPathLenZero: old.MaxPathLenZero,
	}, old.PublicKey)
}

// hostName matches the names that crypto/x509 and OpenSSL can compare with the host that a client
// asked for.
var hostName = regexp.MustCompile(`^(\*\.)?[A-Za-z0-9_]([A-Za-z0-9_-]*[A-Za-z0-9_])?(\.[A-Za-z0-9_]([A-Za-z0-9_-]*[A-Za-z0-9_])?)*$`)

// IsHost reports whether s is an IP address, or can be the name of a host.
func IsHost(s string) bool {
	return net.ParseIP(s) != nil || (len(s) <= 253 && hostName.MatchString(s))
}

// maxName is how many bytes a common name may have (RFC 5280, ub-common-name); OpenSSL insists on
// it.
const maxName = 64

func (r Request) template() (*x509.Certificate, error) {
	if r.Name == "" || len(r.Name) > maxName {
		return nil, fmt.Errorf("the name %q has %d bytes, want 1 to %d", r.Name, len(r.Name), maxName)
	}
	c := &x509.Certificate{
		Subject: pkix.Name{CommonName: r.Name}, NotBefore: r.From, NotAfter: r.Until, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	if !r.ClientOnly {
		c.ExtKeyUsage = append(c.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	if r.From.IsZero() {
		c.NotBefore = time.Now().Add(-slack)
	}
	for _, host := range r.Hosts {
		switch ip := net.ParseIP(host); {
		case ip != nil:
			c.IPAddresses = append(c.IPAddresses, ip)
		case IsHost(host):
			c.DNSNames = append(c.DNSNames, host)
		default:
			return nil, fmt.Errorf("%q is neither a host name nor an IP address", host)
		}
	}
	for _, text := range r.URIs {
		u, err := url.Parse(text)
		if err != nil || u.Scheme == "" {
			return nil, fmt.Errorf("%q is no URI", text)
		}
		c.URIs = append(c.URIs, u)
	}
	return c, nil
}

// sign signs a certificate.  It caps the expiry at the CA's, except for the CA's own certificate.
func (a *Authority) sign(template *x509.Certificate, public crypto.PublicKey) (*x509.Certificate, error) {
	parent := a.Certificate
	if template.IsCA {
		parent = template
	} else {
		if time.Now().After(parent.NotAfter) {
			return nil, fmt.Errorf("the CA's own certificate expired at %s", parent.NotAfter.Format(time.DateTime))
		}
		if template.NotAfter.After(parent.NotAfter) {
			template.NotAfter = parent.NotAfter
		}
	}
	if !template.NotAfter.After(template.NotBefore) {
		return nil, errors.New("a certificate would end before it begins")
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, public, a.key) // makes a random serial number
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

func newKey() (*ecdsa.PrivateKey, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) }

// EncodeCertificate returns a certificate as PEM.
func EncodeCertificate(c *x509.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})
}

// EncodeKey returns a key as PEM (PKCS #8), without a passphrase.
func EncodeKey(key crypto.Signer) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}

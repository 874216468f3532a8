package dial

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/internal/handshake"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// TLS does the handshake with the server at address, and closes nc if that fails.  With commonName
// the server is verified as Python does.
func TLS(ctx context.Context, nc net.Conn, address string, config *tls.Config, commonName bool) (net.Conn, error) {
	if config.ServerName == "" {
		config = config.Clone()
		config.ServerName, _, _ = net.SplitHostPort(address)
	}
	if commonName && !config.InsecureSkipVerify {
		config = acceptCommonName(config)
	}
	tc := tls.Client(nc, config)
	if err := tc.HandshakeContext(ctx); err != nil {
		nc.Close()
		return nil, explainTLS(err, config.ServerName)
	}
	return tc, nil
}

// acceptCommonName returns a configuration that verifies servers as Python does (OpenSSL,
// X509_check_host): the common name counts if the certificate has no DNS name, and the host is not
// an address.
func acceptCommonName(config *tls.Config) *tls.Config {
	c := config.Clone()
	c.InsecureSkipVerify = true // VerifyConnection does the verification instead
	c.VerifyConnection = func(state tls.ConnectionState) error {
		options := x509.VerifyOptions{Roots: config.RootCAs, Intermediates: x509.NewCertPool()}
		if config.Time != nil {
			options.CurrentTime = config.Time()
		}
		for _, cert := range state.PeerCertificates[1:] {
			options.Intermediates.AddCert(cert)
		}
		leaf := state.PeerCertificates[0]
		var err error
		if state.VerifiedChains, err = leaf.Verify(options); err == nil {
			err = verifyName(leaf, config.ServerName)
		}
		if err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
		}
		if config.VerifyConnection != nil {
			return config.VerifyConnection(state)
		}
		return nil
	}
	return c
}

func verifyName(leaf *x509.Certificate, host string) error {
	err := leaf.VerifyHostname(host)
	if err == nil || len(leaf.DNSNames) > 0 {
		return err
	}
	named := &x509.Certificate{DNSNames: []string{leaf.Subject.CommonName}}
	if named.VerifyHostname(host) == nil { // an IP address never matches a DNS name
		return nil
	}
	return err
}

// SpeaksTLS reports whether the server on a new connection presents a certificate.  The client trusts no CA, so the
// handshake ends there, and the connection is of no further use.
func SpeaksTLS(ctx context.Context, nc net.Conn) bool {
	config := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: "localhost", RootCAs: x509.NewCertPool()}
	_, hasCertificate := errors.AsType[*tls.CertificateVerificationError](tls.Client(nc, config).HandshakeContext(ctx))
	return hasCertificate
}

// explainTLS adds advice to those errors of crypto/tls whose text does not say how to fix them.
func explainTLS(err error, host string) error {
	if e, ok := errors.AsType[x509.HostnameError](err); ok {
		leaf := e.Certificate
		if name := leaf.Subject.CommonName; name != "" && len(leaf.DNSNames)+len(leaf.IPAddresses) == 0 {
			kind := "DNS"
			if net.ParseIP(host) != nil {
				kind = "IP"
			}
			return fmt.Errorf("%w: the server's certificate has a common name alone, %q: issue one with the subject alternative name %s:%s, "+
				"or set ProxyOptions.TLSCommonName if the common name is the host", err, name, kind, host)
		}
	}
	if e, ok := errors.AsType[tls.RecordHeaderError](err); ok && strings.HasPrefix(string(e.RecordHeader[:]), wire.HeaderTag) {
		return fmt.Errorf("%w: the server speaks Pyro without TLS", err)
	}
	return err
}

// ExplainMissingCertificate adds advice to the alert of an object server that requires a client
// certificate.  With TLS 1.3 that alert arrives only after [TLS] has returned.
func ExplainMissingCertificate(err error) error {
	alert, ok := errors.AsType[*net.OpError](err)
	if !ok || alert.Op != "remote error" || alert.Err.Error() != "tls: certificate required" {
		return err
	}
	return fmt.Errorf("%w: give this client a certificate, or start a server that enforces the ACL "+
		"with PCLUSTER_SERVE_CLIENT_CERT=optional", err)
}

// CheckServerTLS rejects a configuration that no client could connect to.  The configuration that it
// returns requires TLS 1.2 or later, as Python's default does.
func CheckServerTLS(c *tls.Config, optional bool) (*tls.Config, error) {
	if c == nil {
		if optional {
			return nil, errors.New("core: DaemonOptions.TLSOptional without TLS")
		}
		return nil, nil
	}
	if len(c.Certificates) == 0 && c.GetCertificate == nil && c.GetConfigForClient == nil {
		return nil, errors.New("core: DaemonOptions.TLS has no certificate")
	}
	return handshake.Config(ModernTLS(c)), nil
}

// ModernTLS returns a configuration that refuses versions before 1.2.
func ModernTLS(c *tls.Config) *tls.Config {
	if c.MinVersion >= tls.VersionTLS12 {
		return c
	}
	c = c.Clone()
	c.MinVersion = tls.VersionTLS12
	return c
}

// BeneathTLS returns the connection underneath a TLS connection, or nc itself.
func BeneathTLS(nc net.Conn) net.Conn {
	if tc, ok := nc.(*tls.Conn); ok {
		return tc.NetConn()
	}
	return nc
}

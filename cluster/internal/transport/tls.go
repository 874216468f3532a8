package transport

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strings"
)

// ErrNodeCertificate refuses a certificate that was not made for a node.
var ErrNodeCertificate = errors.New("not a certificate of a node")

// CheckNodeCertificate returns [ErrNodeCertificate] unless uri is among the alternative names of a
// certificate.
func CheckNodeCertificate(c *x509.Certificate, uri string) error {
	if slices.ContainsFunc(c.URIs, func(u *url.URL) bool { return u.String() == uri }) {
		return nil
	}
	name := cmp.Or(c.Subject.CommonName, strings.Join(c.DNSNames, ","))
	return fmt.Errorf("%w: that of %q lacks URI:%s in subjectAltName: issue one that has it, if this is to be a node",
		ErrNodeCertificate, name, uri)
}

// TLS says how connections between nodes are secured; see the fields of cluster.Options.
type TLS struct {
	Config   *tls.Config
	Source   func() *tls.Config // overrides Config, and is called at each handshake
	NodeURI  string             // the URI SAN that certificates of nodes have
	Optional bool               // also talk to nodes that have no TLS
}

// Enabled reports whether this node has certificates.
func (o TLS) Enabled() bool { return o.Config != nil || o.Source != nil }

// MayBePlain reports whether another node may talk to this one without TLS.
func (o TLS) MayBePlain() bool { return !o.Enabled() || o.Optional }

// Current returns a copy of the current configuration, which requires at least TLS 1.3.
func (o TLS) Current() *tls.Config {
	c := o.Config
	if o.Source != nil {
		c = o.Source()
	}
	c = c.Clone()
	c.MinVersion = max(c.MinVersion, tls.VersionTLS13)
	return c
}

// server returns the configuration for accepting connections, which requires a client certificate.
// [Port.secure] checks the node URI after the handshake, because a TLS alert could not say what is
// missing.
func (o TLS) server() *tls.Config {
	c := o.Current()
	c.ClientAuth = tls.RequireAndVerifyClientCert
	return c
}

// client returns the configuration for dialing host, which requires a node certificate of the peer.
// That may be for one of the aliases instead of host.
func (o TLS) client(host string, aliases ...string) *tls.Config {
	c := o.Current()
	if c.ServerName == "" {
		c.ServerName = host
		if len(aliases) > 0 && !c.InsecureSkipVerify {
			verifyAnyOf(c, append(aliases, host))
		}
	}
	verify := c.VerifyConnection
	c.VerifyConnection = func(state tls.ConnectionState) error {
		if err := CheckNodeCertificate(state.PeerCertificates[0], o.NodeURI); err != nil {
			return &InsecureError{err}
		}
		if verify != nil {
			return verify(state)
		}
		return nil
	}
	return c
}

// verifyAnyOf makes c accept a certificate for any of the hosts.  Package tls can check only one name,
// so this replaces its verification by the same steps, including the callbacks that c had.
func verifyAnyOf(c *tls.Config, hosts []string) {
	verifyPeer, verifyConnection := c.VerifyPeerCertificate, c.VerifyConnection
	c.InsecureSkipVerify, c.VerifyPeerCertificate = true, nil
	c.VerifyConnection = func(state tls.ConnectionState) (err error) {
		if state.VerifiedChains, err = verifyChain(c, state.PeerCertificates, hosts); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
		}
		if verifyPeer != nil {
			var raw [][]byte
			for _, certificate := range state.PeerCertificates {
				raw = append(raw, certificate.Raw)
			}
			if err := verifyPeer(raw, state.VerifiedChains); err != nil {
				return err
			}
		}
		if verifyConnection != nil {
			return verifyConnection(state)
		}
		return nil
	}
}

// verifyChain verifies a server's certificates for any of the hosts.  If none fits, the error names the first.
func verifyChain(c *tls.Config, chain []*x509.Certificate, hosts []string) ([][]*x509.Certificate, error) {
	leaf := chain[0]
	options := x509.VerifyOptions{DNSName: hosts[0], Roots: c.RootCAs, Intermediates: x509.NewCertPool()}
	for _, host := range hosts {
		if leaf.VerifyHostname(host) == nil {
			options.DNSName = host
		}
	}
	for _, intermediate := range chain[1:] {
		options.Intermediates.AddCert(intermediate)
	}
	if c.Time != nil {
		options.CurrentTime = c.Time()
	}
	return leaf.Verify(options)
}

// InsecureError is an error caused by certificates, or the lack of them.  An operator has to fix
// it, so it is logged as a warning.
type InsecureError struct{ error }

func (e *InsecureError) Unwrap() error { return e.error }

// StatusInsecure refuses a node because of its certificate, or because only one side has TLS.
const StatusInsecure Status = 16

// errPlainNode is the answer of a node without certificates to a node that speaks TLS.
var errPlainNode = errors.New("it takes no TLS: give it --node-cert, --node-key and --node-ca")

var ErrNeedsTLS = errors.New("this node takes TLS alone: give the other --node-cert, --node-key and --node-ca")

// recordHandshake is the first byte of a connection with TLS (RFC 8446, 5.1).  Others begin with
// Magic.
const recordHandshake = 0x16

// explainDial returns err as an InsecureError if TLS, or the lack of it, caused it.
func explainDial(err error) error {
	if e, ok := errors.AsType[tls.RecordHeaderError](err); ok && string(e.RecordHeader[:4]) == Magic {
		return &InsecureError{errPlainNode}
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return &InsecureError{err}
	}
	if explained := explainAlert(err); explained != err {
		return &InsecureError{explained}
	}
	return err
}

// explainAlert adds an explanation to a TLS alert from the peer.
func explainAlert(err error) error {
	// Package tls marks an alert from the peer only by this text.
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "remote error" {
		return fmt.Errorf("the other node does not accept this one's certificate, and its log says why: %w",
			err)
	}
	return err
}

// secure does the TLS handshake on a connection that another node dialed, if that node speaks TLS.
// If refusal is not nil, it is the answer to the hello that follows.
func (s *Port) secure(conn *trackedConn) (secured net.Conn, refusal, err error) {
	first, err := conn.peek()
	if err != nil {
		return nil, nil, err
	}
	switch byTLS := first == recordHandshake; {
	case byTLS && !s.c.TLS.Enabled():
		return nil, nil, refuseTLS(conn)
	case byTLS:
		tc := tls.Server(conn, s.c.TLS.server())
		if err := tc.Handshake(); err != nil {
			return nil, nil, &InsecureError{explainAlert(err)}
		}
		return tc, CheckNodeCertificate(tc.ConnectionState().PeerCertificates[0], s.c.TLS.NodeURI), nil
	case !s.c.TLS.MayBePlain():
		return conn, ErrNeedsTLS, nil
	}
	return conn, nil, nil
}

// refuseTLS answers a node that speaks TLS to this one, which has no certificates.  The answer is
// sent in plain text.  A node with TLSOptional learns from it that it may try without TLS.
func refuseTLS(conn net.Conn) error {
	var header [5]byte // type, version and length of the record
	if _, err := io.ReadFull(conn, header[:]); err != nil {
		return err
	}
	// Read the whole record.  Closing with unread bytes would reset the connection and discard the
	// reply.
	if _, err := io.CopyN(io.Discard, conn, int64(binary.BigEndian.Uint16(header[3:]))); err != nil {
		return err
	}
	reply := Reply{Status: StatusInsecure, Text: errPlainNode.Error()}
	if err := WriteHandshake(conn, reply.Append(nil)); err != nil {
		return err
	}
	return &InsecureError{errors.New("the other node speaks TLS, and this one has no certificates: " +
		"give --node-cert, --node-key and --node-ca")}
}

package cluster

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
)

// DefaultNodeURI is the subject alternative name that marks a node certificate.  Clients and object
// servers may have certificates of the same CA, so the CA alone does not tell who may join.  Issuing
// a certificate with this name is what lets a machine in.
const DefaultNodeURI = "pyro-cluster:node"

// checkTLS fills in and validates the TLS options.  It refuses to start a node whose own certificate
// is not a node certificate, since all others would refuse it.
func (o *Options) checkTLS() error {
	u, err := url.Parse(cmp.Or(o.NodeURI, DefaultNodeURI))
	if err != nil || u.Scheme == "" {
		return fmt.Errorf("cluster: NodeURI %q: want a URI such as %s", o.NodeURI, DefaultNodeURI)
	}
	o.NodeURI = u.String()
	if !o.tls().Enabled() {
		if o.TLSOptional {
			return errors.New("cluster: TLSOptional without certificates")
		}
		return nil
	}
	for _, own := range o.tls().Current().Certificates {
		leaf, err := x509.ParseCertificate(own.Certificate[0])
		if err == nil {
			err = CheckNodeCertificate(leaf, o.NodeURI)
		}
		if err != nil {
			return fmt.Errorf("cluster: %w", err)
		}
	}
	return nil
}

// ErrNodeCertificate rejects a certificate that was not issued for a node.
var ErrNodeCertificate = transport.ErrNodeCertificate

// CheckNodeCertificate returns [ErrNodeCertificate] unless uri is among the subject alternative names
// of c.
func CheckNodeCertificate(c *x509.Certificate, uri string) error {
	return transport.CheckNodeCertificate(c, uri)
}

func (o *Options) tls() transport.TLS {
	return transport.TLS{Config: o.TLS, Source: o.TLSSource, NodeURI: o.NodeURI, Optional: o.TLSOptional}
}

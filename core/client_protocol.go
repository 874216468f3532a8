package core

import (
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// version returns the protocol version to try first.
func (o *ProxyOptions) version() int {
	switch {
	case o.Protocol != 0:
		return o.Protocol
	case len(o.HMACKey) > 0:
		return wire.Version48
	}
	return wire.ProtocolVersion
}

// serializerFor returns the named serializer, in its variant for the protocol version.
func (o *ProxyOptions) serializerFor(version int, name string) (python.Serializer, error) {
	s, err := formatByName(version, name, o.Formats)
	if err == nil {
		s, err = withBytesRepr(s, o.SerpentBytesRepr)
	}
	if err != nil {
		return nil, &LocalError{Err: err}
	}
	return s, nil
}

// setVersion sets the protocol version of a new connection.
func (c *clientConn) setVersion(version int) {
	if version == wire.Version48 {
		c.Pyro4 = &wire.Pyro4{Key: c.proxy.opts.HMACKey, Meta: true}
	}
}

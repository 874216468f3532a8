package core

import (
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// version is the protocol to begin with.
func (o *ProxyOptions) version() int {
	switch {
	case o.Protocol != 0:
		return o.Protocol
	case len(o.HMACKey) > 0:
		return wire.Version48
	}
	return wire.ProtocolVersion
}

// serializerFor returns a serializer as a protocol has it.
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

// setVersion makes a new connection speak a protocol.
func (c *clientConn) setVersion(version int) {
	if version == wire.Version48 {
		c.Pyro4 = &wire.Pyro4{Key: c.proxy.opts.HMACKey, Meta: true}
	}
}

package naming

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/namerules"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// resolveAt resolves a URI that names its name server.  If that turns out to be a node of this client's
// cluster, it uses the client's own connections.  So a name that lies never gets the secret.
func (c *Client) resolveAt(ctx context.Context, uri python.URI) (python.URI, error) {
	bare := uri
	bare.Host, bare.Port, bare.Socket = "", 0, ""
	location := protocol.Location(uri)
	known := c.Addresses()
	if slices.Contains(known, location) {
		return c.Resolve(ctx, bare)
	}
	// Only a client with a secret needs to know an alias, since a node would refuse it there.
	if c.hasSecret() && c.isAliasOf(ctx, uri, known) {
		return c.Resolve(ctx, bare)
	}
	resolved, err := c.resolveWithoutSecret(ctx, location, bare)
	lacksSecret := c.hasSecret() && errors.Is(err, core.ErrAccessDenied)
	if !lacksSecret {
		return resolved, err
	}
	if c.isOwnRefusal(ctx, err) {
		return c.Resolve(ctx, bare)
	}
	return python.URI{}, fmt.Errorf("%w: %s got no secret, since it is not known to be one of this client's nodes", err, location)
}

func (c *Client) hasSecret() bool {
	return c.opts.Proxy.Handshake != nil || c.opts.Proxy.Credentials != nil
}

// resolveWithoutSecret asks the name server at location, through a temporary client.
func (c *Client) resolveWithoutSecret(ctx context.Context, location string, uri python.URI) (python.URI, error) {
	opts := c.opts
	if c.hasSecret() {
		opts.Proxy.Handshake, opts.Proxy.Credentials = namerules.NodeIDRequest, nil
	}
	other, err := NewClient([]string{location}, opts)
	if err != nil {
		return python.URI{}, err
	}
	defer other.Close()
	return other.Resolve(ctx, uri)
}

// isOwnRefusal reports whether a refusal comes from a node of this client's cluster.
func (c *Client) isOwnRefusal(ctx context.Context, refusal error) bool {
	id, ok := namerules.NodeIDOf(refusal)
	if !ok {
		return false
	}
	nodes, _ := c.Nodes(ctx) // While they do not answer, they could not resolve the name either.
	return slices.ContainsFunc(nodes, func(node NodeInfo) bool { return node.ID == id })
}

// isAliasOf reports whether the location of uri has the port of one of the addresses, and its host or IP address.
func (c *Client) isAliasOf(ctx context.Context, uri python.URI, addresses []string) bool {
	if uri.Host == "" {
		return false // A Unix socket has no other name.
	}
	ctx, cancel := c.opts.bounded(ctx)
	defer cancel()
	wanted := ipsOf(ctx, uri.Host)
	isWanted := func(ip netip.Addr) bool { return slices.Contains(wanted, ip) }
	return slices.ContainsFunc(addresses, func(address string) bool {
		node, err := nodeURI(address)
		if err != nil || node.Port != uri.Port {
			return false
		}
		return strings.EqualFold(node.Host, uri.Host) || slices.ContainsFunc(ipsOf(ctx, node.Host), isWanted)
	})
}

// ipsOf returns the addresses of a host, or none if it does not resolve.
func ipsOf(ctx context.Context, host string) []netip.Addr {
	ips, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i, ip := range ips {
		ips[i] = ip.Unmap()
	}
	return ips
}

package naming

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// ownNodesTimeout bounds the request for the list of nodes.  Their outage must not keep a client from
// asking another name server.
const ownNodesTimeout = 2 * time.Second

// resolveAt asks the name server in uri, through a temporary client that has no secret.
func (c *Client) resolveAt(ctx context.Context, uri python.URI) (python.URI, error) {
	location := protocol.Location(uri)
	opts := c.opts
	opts.Proxy.Handshake, opts.Proxy.Credentials = nil, nil
	other, err := NewClient([]string{location}, opts)
	if err != nil {
		return python.URI{}, err
	}
	defer other.Close()
	uri.Host, uri.Port, uri.Socket = "", 0, ""
	resolved, err := other.Resolve(ctx, uri)
	if c.hasSecret() && errors.Is(err, core.ErrAccessDenied) {
		err = fmt.Errorf("%w: %s got no secret, since it is not among the addresses of this client's nodes", err, location)
	}
	return resolved, err
}

func (c *Client) hasSecret() bool {
	return c.opts.Proxy.Handshake != nil || c.opts.Proxy.Credentials != nil
}

// isOwnNode reports whether the name server in uri is known to be a node of this client's cluster.
// The caller then uses the client's own connections, so a name that lies never gets the secret.
func (c *Client) isOwnNode(ctx context.Context, uri python.URI) bool {
	known := c.Addresses()
	if slices.Contains(known, protocol.Location(uri)) {
		return true
	}
	if !c.hasSecret() || uri.Host == "" {
		return false // Without a secret it does not matter, and a Unix socket has no other name.
	}
	ctx, cancel := c.opts.bounded(ctx)
	defer cancel()
	wanted := ipsOf(ctx, uri.Host)
	isSameServer := func(address string) bool {
		node, err := nodeURI(address)
		if err != nil || node.Port != uri.Port {
			return false
		}
		isWanted := func(ip netip.Addr) bool { return slices.Contains(wanted, ip) }
		return strings.EqualFold(node.Host, uri.Host) || slices.ContainsFunc(ipsOf(ctx, node.Host), isWanted)
	}
	return slices.ContainsFunc(known, isSameServer) || slices.ContainsFunc(c.advertisedNodes(ctx), isSameServer)
}

// advertisedNodes returns the addresses that the nodes advertise, or none if they do not answer.
// ctx must have a deadline.
func (c *Client) advertisedNodes(ctx context.Context) (addresses []string) {
	end, _ := ctx.Deadline()
	ctx, cancel := context.WithTimeout(ctx, min(ownNodesTimeout, time.Until(end)/2))
	defer cancel()
	nodes, _ := c.Nodes(ctx)
	for _, node := range nodes {
		addresses = append(addresses, node.PyroAddress)
	}
	return addresses
}

// ipsOf returns the addresses of a host, or none if it does not resolve.
func ipsOf(ctx context.Context, host string) []netip.Addr {
	ips, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i, ip := range ips {
		ips[i] = ip.Unmap()
	}
	return ips
}

package pyrocluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/serveenv"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// chooseAddress sets where the server listens and what it advertises, unless the program or
// PCLUSTER_SERVE_ADVERTISE has.  It returns the host for the HTTP port.
func chooseAddress(ctx context.Context, opts *naming.ServeOptions, env *environment) (host string, err error) {
	if opts.Address == "" {
		if host = strings.Trim(env.variable("PYRO_HOST"), "[]"); host == "" {
			if host, err = ownAddress(ctx, env); err != nil {
				return "", err
			}
		}
		opts.Address = net.JoinHostPort(host, "0")
	}
	host, _, err = net.SplitHostPort(opts.Address)
	if err != nil || strings.HasPrefix(opts.Address, "./u:") {
		return "localhost", nil // It is a Unix socket, or listening reports the mistake.
	}
	isWildcard := host == "" || net.ParseIP(host).IsUnspecified()
	if isWildcard && cmp.Or(opts.Daemon.Advertise, env.variable(serveenv.Advertise)) == "" {
		opts.Daemon.Advertise, err = ownAddress(ctx, env)
	}
	return host, err
}

// ownAddress returns POD_IP, or else the address of the interface that leads to the nodes.  That is a loopback
// address only if no route leads to a remote node.
func ownAddress(ctx context.Context, env *environment) (string, error) {
	if pod := env.variable(serveenv.PodIP); pod != "" {
		return pod, nil
	}
	ns, err := naming.NewClient(env.Nodes, naming.ClientOptions{}) // It checks and completes the addresses.
	if err != nil {
		return "", err
	}
	nodes := ns.Addresses()
	ns.Close()

	var loopback string
	var failures []error
	for _, node := range nodes {
		source, err := sourceAddress(ctx, node)
		switch {
		case err != nil:
			failures = append(failures, err)
		case !source.IsLoopback():
			return source.String(), nil
		default:
			loopback = cmp.Or(loopback, source.String())
		}
	}
	if loopback == "" {
		return "", fmt.Errorf("no route to any node: %w", errors.Join(failures...))
	}
	return loopback, nil
}

// sourceAddress returns the address from which this machine reaches a node.  It prefers IPv4.
func sourceAddress(ctx context.Context, node string) (netip.Addr, error) {
	if strings.HasPrefix(node, "./u:") {
		return netip.AddrFrom4([4]byte{127, 0, 0, 1}), nil
	}
	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "udp4", node) // This only looks up the route: UDP sends nothing.
	if err != nil {
		conn, err = dialer.DialContext(ctx, "udp", node)
	}
	if err != nil {
		return netip.Addr{}, err
	}
	defer conn.Close()
	return conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap(), nil
}

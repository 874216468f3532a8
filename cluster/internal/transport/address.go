package transport

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
)

// CheckAddress returns the host of a host:port address.  It refuses addresses that cannot be
// dialed.
func CheckAddress(a string) (host string, err error) {
	host, port, err := net.SplitHostPort(a)
	switch {
	case err != nil:
		return "", fmt.Errorf("address %q: want host:port: %w", a, err)
	case host == "" || port == "" || port == "0":
		return "", fmt.Errorf("address %q: want host:port", a)
	case len(a) > MaxString:
		return "", fmt.Errorf("address of %d bytes: want at most %d", len(a), MaxString)
	}
	return host, nil
}

// IsUnspecified reports whether a host stands for all addresses of a machine.
func IsUnspecified(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "" || (err == nil && ip.Unmap().IsUnspecified())
}

// IsLoopback reports whether a host is certainly this machine.
func IsLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return strings.EqualFold(host, "localhost") || (err == nil && ip.Unmap().IsLoopback())
}

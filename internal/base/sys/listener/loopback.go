package listener

import (
	"net"
	"strings"
)

// IsLoopback reports whether host is "localhost" or a loopback address.  It looks nothing up.
func IsLoopback(host string) bool {
	ip := net.ParseIP(host)
	return strings.EqualFold(host, "localhost") || (ip != nil && ip.IsLoopback())
}

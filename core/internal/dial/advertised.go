package dial

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Advertised returns the URI, without an object id, at which clients reach a listener on addr.
// advertise is DaemonOptions.Advertise.
func Advertised(addr net.Addr, advertise string) (python.URI, error) {
	u := python.URI{Protocol: python.ProtocolObject}
	if addr.Network() == "unix" {
		path := addr.String()
		if name, ok := strings.CutPrefix(path, "@"); ok {
			path = "\x00" + name
		}
		u, err := python.ParseURI(python.ProtocolObject + ":any@./u:" + path)
		u.Object = ""
		return u, err
	}
	host, port, err := net.SplitHostPort(addr.String())
	if err != nil { // a listener in memory
		host, port = addr.String(), "0"
	}
	if advertise != "" {
		h, p, err := net.SplitHostPort(advertise)
		if err != nil { // a host alone
			h, p = strings.Trim(advertise, "[]"), ""
		}
		host = h
		if p != "" && p != "0" {
			port = p
		}
	}
	if ip, err := netip.ParseAddr(host); host == "" || (err == nil && ip.IsUnspecified()) {
		return python.URI{}, fmt.Errorf("core: others cannot reach %q: set DaemonOptions.Advertise", net.JoinHostPort(host, port))
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil || strings.ContainsAny(host, "@[] \n") {
		return python.URI{}, fmt.Errorf("core: advertise %q: want host or host:port", advertise)
	}
	u.Host, u.Port = host, int(n)
	return u, nil
}

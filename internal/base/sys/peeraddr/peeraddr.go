// Package peeraddr decides from the two ends of a connection whether its client runs on this machine.
//
// The source address alone is not enough.  A service mesh sidecar forwards remote connections from
// an address on the loopback interface: Istio uses 127.0.0.6 and ::6.  The sidecar dials the address
// that the remote client dialed, so source and destination differ.  When a local program dials that
// address, they are equal.
package peeraddr

import (
	"net"
	"net/netip"
	"slices"
)

// OverLoopback reports whether both ends of a connection are loopback addresses.  source is a
// host:port, and dialed may be nil.
func OverLoopback(source string, dialed net.Addr) bool {
	return ipOf(source).IsLoopback() && ipOfAddr(dialed).IsLoopback()
}

// IsLocal reports whether the client of a connection is a program on this machine.  dialed may be nil.
func IsLocal(source, dialed net.Addr) bool {
	if source.Network() == "unix" {
		return true
	}
	from, to := ipOfAddr(source), ipOfAddr(dialed)
	switch {
	case !from.IsValid():
		return false
	case from == to:
		return true
	case from.IsLoopback():
		return to.IsLoopback()
	}
	own, _ := net.InterfaceAddrs() // after an error no address is known to be this machine's
	if !contains(own, from) {
		return false
	}
	return to.IsLoopback() || !mayBeOnLoopbackInterface(from)
}

// mayBeOnLoopbackInterface reports whether ip belongs to the loopback interface.  It also returns
// true if the interfaces cannot be read.
func mayBeOnLoopbackInterface(ip netip.Addr) bool {
	interfaces, err := net.Interfaces()
	if err != nil {
		return true
	}
	return slices.ContainsFunc(interfaces, func(i net.Interface) bool {
		if i.Flags&net.FlagLoopback == 0 {
			return false
		}
		addresses, err := i.Addrs()
		return err != nil || contains(addresses, ip)
	})
}

// contains reports whether ip is among the addresses of an interface.
func contains(addresses []net.Addr, ip netip.Addr) bool {
	return slices.ContainsFunc(addresses, func(a net.Addr) bool {
		prefix, err := netip.ParsePrefix(a.String())
		return err == nil && prefix.Addr().Unmap() == ip
	})
}

func ipOfAddr(a net.Addr) netip.Addr {
	if a == nil {
		return netip.Addr{}
	}
	return ipOf(a.String())
}

// ipOf returns the IP address in a host:port, or the zero value.
func ipOf(hostPort string) netip.Addr {
	a, err := netip.ParseAddrPort(hostPort)
	if err != nil {
		return netip.Addr{}
	}
	return a.Addr().Unmap().WithZone("")
}

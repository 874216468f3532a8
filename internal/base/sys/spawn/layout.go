package spawn

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"strconv"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/ports"
)

const localhost = "127.0.0.1"

// A node's other ports follow its port for clients.
const (
	udpOffset  = 1
	raftOffset = 2
	httpOffset = 3
)

// place is where a node listens for clients.
type place struct {
	host string
	port int
}

func (p place) address(offset int) string {
	return net.JoinHostPort(p.host, strconv.Itoa(p.port+offset))
}

func (p place) front() front { return front{clients: p.address(0), nodes: p.address(raftOffset)} }

// layout says where the nodes of a cluster listen, and where stock Pyro looks them up by UDP.
type layout struct {
	nodes       []place
	lookupHosts []string
	lookupPort  int
	held        []io.Closer // reservations of ports, and a lookupRelay
}

// onHosts gives each node its own host.  All nodes use the same ports.
func onHosts(hosts []string, port int) layout {
	l := layout{lookupHosts: hosts, lookupPort: port + udpOffset}
	for _, host := range hosts {
		l.nodes = append(l.nodes, place{host, port})
	}
	return l
}

// onLoopback gives each node a loopback address of its own if the machine has enough of them.  The
// caller calls release.
func onLoopback(size int) (layout, error) {
	if runtime.GOOS == "windows" {
		// Wine, under which Windows is tested, accepts any loopback address and binds 127.0.0.1 instead.
		return onOneAddress(size)
	}
	var hosts []string
	for i := range size {
		host := fmt.Sprintf("127.0.0.%d", i+1)
		probe, err := net.ListenPacket("udp", net.JoinHostPort(host, "0"))
		if err != nil {
			return onOneAddress(size)
		}
		probe.Close()
		hosts = append(hosts, host)
	}
	port, reservation, err := ports.Reserve(hosts, udpOffset, raftOffset, httpOffset)
	if err != nil {
		return layout{}, err
	}
	l := onHosts(hosts, port)
	l.held = append(l.held, reservation)
	return l, nil
}

// onOneAddress gives each node ports of its own on 127.0.0.1.  The caller calls release.
func onOneAddress(size int) (layout, error) {
	l := layout{lookupHosts: []string{localhost}}
	var responders []netip.AddrPort
	for range size {
		port, reservation, err := ports.Reserve(nil, udpOffset, raftOffset, httpOffset)
		if err != nil {
			l.release()
			return layout{}, err
		}
		at := place{localhost, port}
		l.nodes = append(l.nodes, at)
		l.held = append(l.held, reservation)
		responders = append(responders, netip.MustParseAddrPort(at.address(udpOffset)))
	}
	relay, err := startLookupRelay(responders)
	if err != nil {
		l.release()
		return layout{}, err
	}
	l.lookupPort = relay.port()
	l.held = append(l.held, relay)
	return l, nil
}

// release frees the ports.  Calling it again does nothing.
func (l *layout) release() {
	for _, held := range slices.Backward(l.held) {
		held.Close()
	}
	l.held = nil
}

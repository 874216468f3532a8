package spawn

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
)

// lookupRelay forwards stock Pyro's UDP lookups to nodes that share one address.  Pyro queries many
// addresses but only one port, so without the relay it would find no node while the first node is
// down.
type lookupRelay struct {
	conn    *net.UDPConn
	nodes   []netip.AddrPort
	running sync.WaitGroup
}

func startLookupRelay(nodes []netip.AddrPort) (*lookupRelay, error) {
	conn, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.ParseIP(localhost)})
	if err != nil {
		return nil, err
	}
	r := &lookupRelay{conn: conn, nodes: nodes}
	r.running.Go(r.run)
	return r, nil
}

func (r *lookupRelay) port() int { return r.conn.LocalAddr().(*net.UDPAddr).Port }

// run sends each query to all nodes.  All queries are the same, so the first reply goes to every
// waiting client.  Send errors are ignored, because clients retry.
func (r *lookupRelay) run() {
	waiting := map[netip.AddrPort]bool{}
	datagram := make([]byte, 512)
	for {
		n, from, err := r.conn.ReadFromUDPAddrPort(datagram)
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			continue
		case slices.Contains(r.nodes, from):
			for client := range waiting {
				_, _ = r.conn.WriteToUDPAddrPort(datagram[:n], client)
			}
			clear(waiting)
		default:
			waiting[from] = true
			for _, node := range r.nodes {
				_, _ = r.conn.WriteToUDPAddrPort(datagram[:n], node)
			}
		}
	}
}

func (r *lookupRelay) Close() error {
	defer r.running.Wait()
	return r.conn.Close()
}

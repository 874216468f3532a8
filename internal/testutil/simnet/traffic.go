package simnet

// Traffic counts what has happened on some connections.
type Traffic struct {
	Dials    int // attempts to connect
	Lookups  int // dials of a host name, for which a real dialer asks the DNS
	Open     int // connections that the dialing end has not closed
	Requests int // writes of the dialing end
	Bytes    int // bytes in both directions
}

// Traffic returns the sum over the connections that were dialed along the selected paths.
func (n *Network) Traffic(selects func(Path) bool) Traffic {
	n.mu.Lock()
	defer n.mu.Unlock()
	var sum Traffic
	for path, t := range n.traffic {
		if selects(path) {
			sum.Dials += t.Dials
			sum.Lookups += t.Lookups
			sum.Open += t.Open
			sum.Requests += t.Requests
			sum.Bytes += t.Bytes
		}
	}
	return sum
}

func (n *Network) countDialLocked(p Path, address string) {
	if n.traffic[p] == nil {
		n.traffic[p] = &Traffic{}
	}
	n.traffic[p].Dials++
	if _, isName := addrOf(address).(namedAddr); isName {
		n.traffic[p].Lookups++
	}
}

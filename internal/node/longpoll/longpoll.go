// Package longpoll lists the methods of a node that wait until something happens.  Their duration is
// no latency.  The dashboard in deploy/grafana leaves out the same methods.
package longpoll

// Is reports whether a method is a long poll.
func Is(object, method string) bool {
	switch object {
	case "Pyro.NameServer":
		return method == "changes" || method == "members_after" || method == "lock"
	case "Pyro.EventService":
		return method == "next_events" || method == "read_events" || method == "read_stream"
	}
	return false
}

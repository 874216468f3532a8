package display

import (
	"cmp"
	"net"
	"slices"
)

// Node is what identifies a node.
type Node struct{ ID, Name, PyroAddress string }

// NodeTitle returns what errors and the status call a node: its name if it has one, else its host.  If
// nodes share a host, the title is the address.  If the node has published no address, the title is its id.
func NodeTitle(node Node, all []Node) string {
	host := node.Host()
	isAmbiguous := slices.ContainsFunc(all, func(other Node) bool {
		return other.ID != node.ID && (other.Host() == host || other.Name == host)
	})
	if isAmbiguous {
		host = node.PyroAddress
	}
	isReplaced := slices.ContainsFunc(all, func(other Node) bool {
		return other.ID != node.ID && other.PyroAddress == node.PyroAddress
	})
	if isReplaced { // a node with an empty disk has taken the address of another
		host = ""
	}
	return cmp.Or(node.Name, host, node.ID)
}

// Host is empty if the node has published no address.
func (n Node) Host() string {
	host, _, _ := net.SplitHostPort(n.PyroAddress)
	return host
}

// NodeTitleByID is [NodeTitle] for the node with an id.  It takes nodes of any type, since a
// helper may not import the state machine.
func NodeTitleByID[N any](id string, nodes []N, identify func(N) Node) string {
	node := Node{ID: id}
	all := make([]Node, len(nodes))
	for i := range nodes {
		all[i] = identify(nodes[i])
		if all[i].ID == id {
			node = all[i]
		}
	}
	return NodeTitle(node, all)
}

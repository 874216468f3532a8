package diagnosis

import (
	"cmp"
	"net"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Title returns what operators call a node: its name if it has one, else its host.  Nodes that share
// a host go by their address, and one that has published none by its id.
func Title(node naming.NodeInfo, all []naming.NodeInfo) string {
	host := hostOf(node)
	isAmbiguous := slices.ContainsFunc(all, func(other naming.NodeInfo) bool {
		return other.ID != node.ID && (hostOf(other) == host || other.Name == host)
	})
	if isAmbiguous {
		host = node.PyroAddress
	}
	isReplaced := slices.ContainsFunc(all, func(other naming.NodeInfo) bool {
		return other.ID != node.ID && other.PyroAddress == node.PyroAddress
	})
	if isReplaced { // a node with an empty disk has taken the address of another
		host = ""
	}
	return cmp.Or(node.Name, host, node.ID)
}

// TitleIn is [Title] for the node with that id.
func TitleIn(v *fsm.View, id string) string {
	node := naming.NodeInfo{ID: id}
	var all []naming.NodeInfo
	for _, n := range v.Nodes() {
		info := naming.NodeInfo{ID: n.ID, Name: n.Name, PyroAddress: n.PyroAddress}
		all = append(all, info)
		if n.ID == id {
			node = info
		}
	}
	return Title(node, all)
}

// Find returns the index of the node that an operator means by an id, a name, an address or a host.
// It returns -1 if there is none, or if several nodes have that address or host.
func Find(all []naming.NodeInfo, text string) int {
	if text == "" {
		return -1
	}
	if i := slices.IndexFunc(all, func(n naming.NodeInfo) bool { return n.ID == text }); i >= 0 {
		return i
	}
	if i := slices.IndexFunc(all, func(n naming.NodeInfo) bool { return n.Name == text }); i >= 0 {
		return i
	}
	isAt := func(n naming.NodeInfo) bool { return n.PyroAddress == text || hostOf(n) == text }
	i := slices.IndexFunc(all, isAt)
	if i >= 0 && slices.ContainsFunc(all[i+1:], isAt) {
		return -1
	}
	return i
}

// Infos returns what identifies the nodes of some rows.
func Infos(rows []Node) []naming.NodeInfo {
	infos := make([]naming.NodeInfo, len(rows))
	for i, r := range rows {
		infos[i] = r.NodeInfo
	}
	return infos
}

func hostOf(node naming.NodeInfo) string {
	host, _, _ := net.SplitHostPort(node.PyroAddress) // empty if it has published no address
	return host
}

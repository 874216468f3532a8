package diagnosis

import (
	"slices"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Title returns what operators call a node.
func Title(node naming.NodeInfo, all []naming.NodeInfo) string {
	others := make([]display.Node, len(all))
	for i := range all {
		others[i] = identify(all[i])
	}
	return display.NodeTitle(identify(node), others)
}

// TitleIn is [Title] for the node with that id.
func TitleIn(v *fsm.View, id string) string {
	return display.NodeTitleByID(id, v.Nodes(), func(n fsm.Node) display.Node {
		return display.Node{ID: n.ID, Name: n.Name, PyroAddress: n.PyroAddress}
	})
}

func identify(n naming.NodeInfo) display.Node {
	return display.Node{ID: n.ID, Name: n.Name, PyroAddress: n.PyroAddress}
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
	isAt := func(n naming.NodeInfo) bool { return n.PyroAddress == text || identify(n).Host() == text }
	i := slices.IndexFunc(all, isAt)
	if i >= 0 && slices.ContainsFunc(all[i+1:], isAt) {
		return -1
	}
	return i
}

// Infos returns the NodeInfo of each row.
func Infos(rows []Node) []naming.NodeInfo {
	infos := make([]naming.NodeInfo, len(rows))
	for i, r := range rows {
		infos[i] = r.NodeInfo
	}
	return infos
}

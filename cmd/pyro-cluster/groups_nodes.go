package main

import (
	"context"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// checkNodeMembers corrects the health of members that are nodes, such as the members of a
// replicated Python object.  The registry lists every node as alive, and leaves failover to the
// clients.
func checkNodeMembers(ctx context.Context, c *naming.Client, members []naming.MemberHealth) error {
	ctx, cancel := context.WithTimeout(ctx, viewsTimeout)
	defer cancel()
	nodes, err := c.Nodes(ctx)
	isMember := func(n naming.NodeInfo) bool { return memberAt(members, n.PyroAddress) >= 0 }
	if err != nil || !slices.ContainsFunc(nodes, isMember) {
		return err
	}
	views, err := c.Views(ctx)
	if err != nil {
		return err
	}
	for _, n := range diagnosis.Merge(views) {
		if i := memberAt(members, n.PyroAddress); i >= 0 && !n.Alive {
			members[i].Alive, members[i].Reason = false, "the node is unreachable: "+n.Reason
		}
	}
	return nil
}

// memberAt returns the index of the member at host:port, or -1.
func memberAt(members []naming.MemberHealth, address string) int {
	return slices.IndexFunc(members, func(m naming.MemberHealth) bool { return strings.HasSuffix(m.URI, "@"+address) })
}

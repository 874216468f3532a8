package console

import (
	"cmp"
	"context"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// planDrainMember takes a member out of service, or puts it back.
func planDrainMember(n Node, group, id string, drain bool) (*plan, error) {
	g, _ := n.LocalView().Group(group)
	i := slices.IndexFunc(g.Members, func(m fsm.Member) bool { return m.ID == id })
	if i < 0 {
		return nil, errGone
	}
	member := cmp.Or(where(g.Members[i].URI), id)
	kind, did := fsm.KindResumeMember, " is no longer drained."
	x := &plan{
		Title: "Put " + member + " back into service", Button: "Resume member", Command: shellCommand("ns resume", group, id),
		Said: []string{"It gets calls of " + group + " again."}, Back: nameURL(group), action: "register", name: group,
		arguments: "member=" + id,
	}
	if drain {
		kind, did = fsm.KindDrainMember, " is out of service."
		x.Title, x.Button, x.Command = "Take "+member+" out of service", "Drain member", shellCommand("ns drain", group, id)
		x.Said = []string{"New calls of " + group + " go to the other members, unless they all die.", "Its server keeps running, and finishes its calls."}
		if _, replicated := n.LocalView().Topic(naming.ReplicatedPrefix + group); replicated {
			x.Blocked = group + " is a replicated Python object. Stop the server instead, and another takes over."
			return x, nil
		}
	}
	x.run = func(ctx context.Context, actor, reason string) (string, error) {
		r, err := n.Apply(ctx, fsm.Command{Kind: kind, Name: group, Member: fsm.Member{ID: id}, Actor: actor, Reason: reason})
		switch r.Code {
		case fsm.UnknownName:
			err = errGone
		case fsm.ConditionFailed:
			err = refusal("no other member is ready to take the calls")
		case fsm.FormatNeeded:
			err = refusal("all nodes must be upgraded first")
		}
		return member + did, err
	}
	return x, nil
}

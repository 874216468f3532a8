package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// StartGroups has a client join and leave a group, and checks after each change that the group has
// the members whose joins were acknowledged, and none that has left.
func (c *Clients) StartGroups() { c.start("groups", 1, changeGroup) }

func changeGroup(ctx context.Context, t *testing.T, c *client) {
	const group = "chaos.group"
	ns := c.Naming(t)
	defer ns.Close()
	// After a join or leave of unknown outcome, a member is in neither list.
	var joined, left []string
	for n := 1; c.pause(ctx, 20*time.Millisecond); n++ {
		var err error
		if id := fmt.Sprint("m", n); len(joined) < 3 {
			if _, err = ns.Join(ctx, group, URIOf(n), naming.JoinOptions{Member: id}); err == nil {
				joined = append(joined, id)
			}
		} else {
			id, joined = joined[0], joined[1:]
			var was bool
			if was, err = ns.Leave(ctx, group, id); err == nil {
				left = append(left, id)
				if !was {
					t.Errorf("groups: %s was no member when it left", id)
				}
			}
		}
		members, unread := ns.Members(ctx, group)
		if !c.note(errors.Join(err, unread)) {
			continue
		}
		has := func(id string) bool {
			return slices.ContainsFunc(members, func(m naming.MemberHealth) bool { return m.ID == id })
		}
		if slices.ContainsFunc(left, has) || slices.ContainsFunc(joined, func(id string) bool { return !has(id) }) {
			t.Errorf("groups: got %+v, want all of %q and none of %q", members, joined, left)
			return
		}
	}
}

// StartGroupCalls has a client call [Shared].Count of whichever member of a group is healthy.
func (c *Clients) StartGroupCalls(group string) {
	c.start("calls of a group", 1, func(ctx context.Context, t *testing.T, c *client) {
		ns := c.Naming(t)
		defer ns.Close()
		p := failover.New(group, ns, failover.Options{Proxy: c.Proxy})
		defer p.Close()
		for c.pause(ctx, 20*time.Millisecond) {
			c.note(p.Call(ctx, "count", nil))
		}
	})
}

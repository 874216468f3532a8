package console_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/node/console"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/consoletest"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

func TestPageOfDeadServiceSaysSo(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		lease, join := fsm.Lease{ID: "l", TTL: time.Second}, fsm.Command{Kind: fsm.KindJoin, Name: "shop", Member: fsm.Member{URI: "u"}}
		n.Do(fsm.Command{Kind: fsm.KindGrantLease, Lease: lease}, fsm.Command{Kind: fsm.KindTransact, Lease: lease, Steps: []fsm.Command{join}},
			fsm.Command{Kind: fsm.KindExpireLeases, Names: []string{lease.ID}}, fsm.Command{Kind: fsm.KindPutTopic, Name: naming.ReplicatedPrefix + "bank"})
		addGroup(n, "mail", fsm.Suspect)
		conditions := []naming.Condition{
			{Kind: "group_expired", Object: "shop", What: "shop has died", Do: "Start a server"},
			{Kind: "replicated_down", Object: "bank", What: "bank has no member", Do: "Start one"},
			{Kind: "group_down", Object: "mail", What: "mail is down", Do: "Fix one"},
		}
		p := n.Serve(console.Options{Conditions: func() []naming.Condition { return conditions }})
		synctest.Wait()
		for _, c := range conditions {
			want := `<div class="banner bad" id="service-verdict"><p><strong>` + c.What + ".</strong> " + c.Do
			if page := get(p, "/name?name="+c.Object).Body.String(); !strings.Contains(page, want) || strings.Contains(page, "Nothing is registered") {
				t.Errorf("got %s\nwant a red banner with %q", textOf(page), c.What)
			}
		}
		wantText(t, p, "/", "ns members mail")
	})
}

func TestDrainIsNoFailure(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		addGroup(n, "bank", fsm.Alive, fsm.Alive, fsm.Suspect)
		n.Do(fsm.Command{Kind: fsm.KindDrainMember, Name: "bank", Member: fsm.Member{ID: "1"}, Actor: "joe", Reason: "new disk"})
		p := n.Serve(console.Options{})
		wantText(t, p, "/", "Group members 3, 1 unreachable , 1 drained")
		n.Do(fsm.Command{Kind: fsm.KindResumeMember, Name: "bank", Member: fsm.Member{ID: "1"}, Actor: "ann"})
		wantText(t, p, "/name?name=bank", "resumed 1 by ann", "drained 1 by joe new disk", "suspected 3")
	})
}

func TestHistoryShowsChangedTags(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		n.Do(fsm.Command{Kind: fsm.KindRegister, Name: "clock", URI: "PYRO:x@h:1", Tags: []string{"kept", "old"}},
			fsm.Command{Kind: fsm.KindSetTags, Name: "clock", Tags: []string{"kept", "new"}})
		wantText(t, n.Serve(console.Options{}), "/name?name=clock", "tagged added new , removed old")
	})
}

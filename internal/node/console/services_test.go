package console_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/memberstats"
	"github.com/pyro-cluster/pyro-cluster/internal/node/console"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/consoletest"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

func addGroup(n *consoletest.Node, name string, members ...fsm.Health) {
	for i, health := range members {
		id := fmt.Sprint(i + 1)
		n.Do(fsm.Command{Kind: fsm.KindJoin, Name: name, Member: fsm.Member{ID: id, URI: "PYRO:x@h:" + id}})
		g, _ := n.LocalView().Group(name)
		n.Do(fsm.Command{Kind: fsm.KindHealth, Verdicts: []fsm.Verdict{{Group: name, Member: id, Joined: g.Members[i].Joined, Health: health}}})
	}
}

// addReplicated creates replicated Python objects, and returns the options of a leader that reports them.
func addReplicated(n *consoletest.Node, all map[string]console.ReplicatedStatus) console.Options {
	for name := range all {
		n.Do(fsm.Command{Kind: fsm.KindPutTopic, Name: naming.ReplicatedPrefix + name})
	}
	return console.Options{Replicated: func() map[string]console.ReplicatedStatus { return all }}
}

func wantText(t *testing.T, p http.Handler, path string, wants ...string) {
	t.Helper()
	synctest.Wait()
	got := textOf(get(p, path).Body.String())
	for _, want := range wants {
		if !strings.Contains(got, want) {
			t.Errorf("%s: got no %q in\n%s", path, want, got)
		}
	}
}

func TestServices(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		addGroup(n, "clock", fsm.Alive)
		addGroup(n, "mail", fsm.Alive, fsm.Suspect)
		addGroup(n, "print", fsm.Suspect)
		addGroup(n, "bank", fsm.Alive) // reachable, but not in sync
		n.Do(fsm.Command{Kind: fsm.KindRegister, Name: "plain", URI: "PYRO:x@h:1"},
			fsm.Command{Kind: fsm.KindPutTopic, Name: "replica.^ledger", Settings: events.ObjectLog},
			fsm.Command{Kind: fsm.KindPutTopic, Name: "replica.^ledger.snapshots", Settings: events.ObjectLog})
		opts := addReplicated(n, map[string]console.ReplicatedStatus{
			"bank": {Members: 1, MemberError: "conductor: wrong class"},
			"cart": {Members: 3, InSync: 3},
			"shop": {Members: 3, InSync: 3, Error: "no state"},
			"till": {Members: 3, InSync: 3},
		})
		opts.Conditions = func() []naming.Condition {
			return []naming.Condition{{Kind: "replicated_stalled", Object: "till", What: "it hangs"}}
		}
		p := n.Serve(opts)
		wantText(t, p, "/services", "All (8) Failing (6)", "cart healthy replicated (Python) 3 of 3 clock healthy group 1 of 1")
		wantText(t, p, "/services?health=failing", "members "+
			"Ledger down no replica is running replicated (Go) 0 of 0 "+
			"bank down wrong class replicated (Python) 0 of 1 "+
			"mail degraded h:2 is unreachable group 1 of 2 "+
			"print down h:1 is unreachable group 0 of 1 "+
			"shop degraded no state replicated (Python) 3 of 3 "+
			"till hung it hangs replicated (Python) 3 of 3 Services are")
		wantText(t, p, "/services?health=failing&q=CL", "All (1) Failing (0) No failing services match “CL”.")
		wantText(t, p, "/services?health=failng", "There is no filter health=failng")
		wantText(t, p, "/name?name=Ledger", "no replica is running")
	})
}

func TestServicesAtFollower(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		addGroup(n, "clock", fsm.Alive)
		leader := consoletest.New(t)
		leaderUI := leader.Serve(addReplicated(n, map[string]console.ReplicatedStatus{"bank": {Members: 3, InSync: 3}}))
		n.TransferLeadership(t.Context(), "n2")
		leader.TransferLeadership(t.Context(), "n2")
		p := n.Serve(console.Options{})
		wantText(t, p, "/services", "Failing (1)", "bank unknown no report from the leader")
		n.Connect("n2", leaderUI)
		wantText(t, p, "/services", "Failing (0)", "bank healthy")
		n.Change("n2", func(h *naming.NodeHealth) { h.Alive = false })
		time.Sleep(3 * time.Second)
		wantText(t, p, "/services", "Failing (2)", "clock unknown the cluster has no leader")
	})
}

func TestCrashLoopWithASurvivorIsAWarning(t *testing.T) {
	for level, isOutage := range map[string]bool{"warn": false, "bad": true} {
		t.Run(level, func(t *testing.T) {
			inBubble(t, func(t *testing.T, n *consoletest.Node) {
				addGroup(n, "shop", fsm.Alive)
				p := n.Serve(console.Options{Conditions: func() []naming.Condition {
					return []naming.Condition{{Kind: "service_crashing", Object: "shop", What: "The servers of shop keep dying", Outage: isOutage}}
				}})
				wantText(t, p, "/services", "Failing (1)", "shop crashing")
				if got := get(p, "/services").Body.String(); !strings.Contains(got, `"Health"><span class="state `+level+`">`) {
					t.Errorf("got no health of the level %s in\n%s", level, got)
				}
			})
		})
	}
}

func TestCrashLoopDoesNotHideAnOutage(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		addGroup(n, "shop", fsm.Alive)
		p := n.Serve(console.Options{Conditions: func() []naming.Condition {
			return []naming.Condition{{Kind: "service_overloaded", Object: "shop"}, {Kind: "service_crashing", Object: "shop"}}
		}})
		wantText(t, p, "/services", "shop overloaded")
	})
}

func TestServicesPagerKeepsFilter(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		for i := range 101 {
			addGroup(n, fmt.Sprintf("s%03d", i), fsm.Suspect)
		}
		p := n.Serve(console.Options{})
		wantText(t, p, "/services?after=s099&health=failing", "Failing (101)", "members s100 down", "First page Services are")
		if got := get(p, "/services?health=failing").Body.String(); !strings.Contains(got, `"/services?after=s099&amp;health=failing"`) {
			t.Errorf("got no link to the next page in\n%s", got)
		}
	})
}

// Services need the lookup permission, and locks the lock permission.  Hidden ones are in no count.
func TestServicesAndLocksFollowACL(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		for _, name := range []string{"may-lock", "may-lookup"} {
			addGroup(n, name, fsm.Suspect)
			for _, who := range []string{"ann", "joe"} {
				lease := fsm.Lease{ID: "lease-of-" + who + name, TTL: time.Minute}
				n.Do(fsm.Command{Kind: fsm.KindGrantLease, Lease: lease},
					fsm.Command{Kind: fsm.KindLock, Name: name, Lease: fsm.Lease{ID: lease.ID}, URI: "<host>", Actor: who})
			}
		}
		opts := addReplicated(n, map[string]console.ReplicatedStatus{"hidden": {}})
		opts.Allowed = func(_ context.Context, action string) (func(string) bool, error) {
			return func(name string) bool { return name == "may-"+action }, nil
		}
		p := n.Serve(opts)
		lock, _ := n.LocalView().Lock("may-lock")
		wantText(t, p, "/services", "All (1) Failing (1)", "members may-lookup down")
		wantText(t, p, "/locks", "1 lock held", "Waiters may-lock <host> ann", fmt.Sprintf(" %d 60 s 1 Elections", lock.Holder().Fence))
		wantText(t, p, "/locks?q=lookup", "0 locks held")
		if got := get(p, "/locks").Body.String(); strings.Contains(got, "lease-of-") {
			t.Errorf("the page reveals a lease:\n%s", got)
		}
	})
}

func TestGoObjectShowsItsBuilds(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		join := func(uri string, standing builds.Standing) {
			n.Do(fsm.Command{Kind: fsm.KindJoin, Name: "bank", Member: fsm.Member{ID: uri, URI: uri}},
				fsm.Command{Kind: fsm.KindReport, Name: "bank", Member: fsm.Member{ID: uri, Problem: standing.String()}})
		}
		n.Do(fsm.Command{Kind: fsm.KindSetFormat, Format: fsm.Format},
			fsm.Command{Kind: fsm.KindPutTopic, Name: "replica.bank", Settings: events.ObjectLog},
			fsm.Command{Kind: fsm.KindPutTopic, Name: "replica.bank.snapshots", Settings: events.ObjectLog})
		join("PYRO:bank@h:1", builds.Standing{})
		join("PYRO:bank@h:2", builds.Standing{Build: "v2"})
		report := memberstats.Report{Replica: memberstats.Replica{Build: "v1", Disagreement: "at offset 7"}}
		p := n.Serve(console.Options{Members: func(string) []naming.MemberStats {
			return []naming.MemberStats{{Group: "bank", URI: "PYRO:bank@h:1", Total: report}}
		}})
		wantText(t, p, "/services", "bank healthy replicated (Go) 2 of 2")
		join("PYRO:bank@h:3", builds.Standing{Build: "<b>v3</b>", Obstacle: "a field is unknown"})
		wantText(t, p, "/name?name=bank", "Go object in active mode: 2 of 3", "h:3 blocked a field is unknown <b>v3</b>",
			"h:1 healthy, serving It disagrees with another replica: at offset 7 v1", "h:2 healthy, standby v2")
	})
}

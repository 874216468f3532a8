package console_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/node/console"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/consoletest"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// history is a web UI whose node reports what a test says.
type history struct {
	page       *console.Page
	conditions atomic.Pointer[[]naming.Condition]
}

func newHistory(n *consoletest.Node) *history {
	h := new(history)
	h.conditions.Store(new([]naming.Condition))
	h.page = n.Serve(console.Options{
		Conditions: func() []naming.Condition { return *h.conditions.Load() },
		Allowed: func(context.Context, string) (func(string) bool, error) {
			return func(name string) bool { return name != "salaries" }, nil
		},
	})
	time.Sleep(time.Second) // so that no change coincides with a poll
	return h
}

func (h *history) report(d time.Duration, conditions ...naming.Condition) {
	h.conditions.Store(&conditions)
	time.Sleep(d)
}

func (h *history) want(t *testing.T, want string) {
	t.Helper()
	get(h.page, "/") // a first visit starts a poll, which the second one must not race
	synctest.Wait()
	_, got, _ := strings.Cut(textOf(get(h.page, "/").Body.String()), "In the last half hour ")
	got, _, _ = strings.Cut(got, " This node started")
	got, _, _ = strings.Cut(got, " Seen from")
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestProblemsAreRemembered(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		h := newHistory(n)
		hung := naming.Condition{Kind: "service_hung", Object: "bank", What: "bank answers nobody"}
		symptom := naming.Condition{Kind: "member_hung", Object: "bank", What: "A member of bank is hung"}
		hidden := naming.Condition{Kind: "subscription_lagging", Topic: "salaries", What: "salaries lags"}
		note := naming.Condition{Kind: "service_raising", Object: "shop", What: "shop raises", Warning: true}

		h.report(20*time.Second, hung, symptom, hidden)
		h.report(30 * time.Second) // too short to count as an end
		hung.What = "bank answers nobody, with other figures"
		h.report(30*time.Second, hung)
		h.report(2 * time.Minute)
		h.report(20*time.Second, note)
		h.want(t, "00:03:22 shop raises. Note, for 19 s so far. 00:00:02 bank answers nobody. Outage, ended at 00:01:20 after 78 s.")

		h.report(31 * time.Minute)
		h.want(t, "No problems, and no changes of nodes or group members.")
	})
}

func TestProblemDoesNotEndWithItsLeader(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		h := newHistory(n)
		h.report(20*time.Second, naming.Condition{Kind: "service_hung", Object: "bank", What: "bank answers nobody"})
		if err := n.TransferLeadership(t.Context(), "n2"); err != nil {
			t.Fatal(err)
		}
		h.report(10 * time.Second)
		h.want(t, "00:00:22 node2 became the leader 00:00:02 bank answers nobody. Outage, last reported at 00:00:20.")
	})
}

func TestLostQuorumIsRemembered(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		h := newHistory(n)
		loseQuorum := func(d time.Duration) {
			for _, id := range []string{"n1", "n2", "n3"} {
				n.Change(id, func(node *naming.NodeHealth) { node.Alive, node.Leader = id == "n1", "" })
			}
			h.report(d)
			for _, id := range []string{"n1", "n2", "n3"} {
				n.Change(id, func(node *naming.NodeHealth) { node.Alive, node.Leader = true, "n1" })
			}
			h.report(2 * time.Minute)
		}
		loseQuorum(2 * time.Minute)
		loseQuorum(2 * time.Second) // as in an election, or while this node starts

		got := textOf(get(h.page, "/").Body.String())
		const want = "00:00:02 No quorum: 1 of 3 nodes are reachable, and 2 are needed. Outage, ended at 00:02:00 after 118 s."
		if !strings.Contains(got, want) || strings.Count(got, "Outage") != 1 {
			t.Errorf("got %s, want only the outage %q", got, want)
		}
	})
}

func TestFormingIsRememberedOnlyIfItLasts(t *testing.T) {
	for d, want := range map[time.Duration]int{2 * time.Second: 0, 2 * time.Minute: 1} {
		t.Run(d.String(), func(t *testing.T) {
			inBubble(t, func(t *testing.T, n *consoletest.Node) {
				h := newHistory(n)
				before := map[string]naming.NodeHealth{}
				for _, id := range []string{"n1", "n2", "n3"} {
					n.Change(id, func(node *naming.NodeHealth) { before[id], node.Role, node.Leader = *node, "nonvoter", "" })
				}
				h.report(d, naming.Condition{Kind: "forming", What: "The cluster is still forming: 2 of 3 expected nodes"})
				for id, was := range before {
					n.Change(id, func(node *naming.NodeHealth) { *node = was })
				}
				h.report(2 * time.Minute)

				got := textOf(get(h.page, "/").Body.String())
				if strings.Count(got, "Outage") != want || strings.Count(got, "still forming") != want {
					t.Errorf("after forming for %v: got %s, want %d outages", d, got, want)
				}
			})
		})
	}
}

func TestOutageIsOneEpisode(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		h := newHistory(n)
		down := naming.Condition{Kind: "group_down", Object: "bank", What: "No healthy member in bank"}
		expired := naming.Condition{Kind: "group_expired", Object: "bank", What: "All servers of bank have died"}
		h.report(10*time.Second, down)
		h.report(10*time.Second, expired)
		h.want(t, "00:00:02 All servers of bank have died. Outage, for 19 s so far.")

		h.report(10 * time.Second) // as while a new leader begins its checks
		h.report(10*time.Second, expired)
		h.report(10 * time.Second)
		h.want(t, "00:00:02 All servers of bank have died. Outage, ended at 00:00:40 after 38 s.")
	})
}

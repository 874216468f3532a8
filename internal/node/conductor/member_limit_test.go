package conductor

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// withFullOffice runs f on an object that has the greatest number of members.
func withFullOffice(t *testing.T, f func(w *office)) {
	withOffice(t, deskKind{}, func(w *office) {
		for len(w.desks) < maxMembers {
			w.restart(fmt.Sprint("old", len(w.desks)))
		}
		w.order("orders", 1, 0)
		f(w)
	})
}

// groupMember returns the server at a host as the registry has it.
func (w *office) groupMember(host string) (m fsm.Member, isMember bool) {
	g, _ := w.state.View().Group("desk")
	i := slices.IndexFunc(g.Members, func(m fsm.Member) bool { return m.URI == "PYRO:desk@"+host+":1" })
	if i < 0 {
		return m, false
	}
	return g.Members[i], true
}

// suspect records that the server at a host has failed its health check.
func (w *office) suspect(host, reason string) {
	m, _ := w.groupMember(host)
	verdict := fsm.Verdict{Group: "desk", Member: m.ID, Joined: m.Joined, Health: fsm.Suspect, Reason: reason}
	w.apply(fsm.Command{Kind: fsm.KindHealth, Verdicts: []fsm.Verdict{verdict}})
}

func TestCrashedMembersMakeRoom(t *testing.T) {
	withFullOffice(t, func(w *office) {
		for host, d := range w.desks {
			d.daemon.Close()
			w.suspect(host, "connection refused")
		}

		for i := range maxMembers {
			w.restart(fmt.Sprint("new", i))
		}

		if got := w.orders(); len(got) != 1 {
			w.Errorf("got the orders %v, want the one from before the crash", got)
		}
		for _, m := range w.status().Members {
			if !m.InStep {
				w.Errorf("%s is not in sync: %s", m.URI, m.Trouble)
			}
		}
	})
}

func TestLongestDeadMemberMakesRoom(t *testing.T) {
	withFullOffice(t, func(w *office) {
		w.suspect("q", "connection refused")
		time.Sleep(time.Second)
		w.suspect("p", "timeout")

		w.restart("new")

		for host, want := range map[string]bool{"p": true, "q": false, "new": true} {
			if _, got := w.groupMember(host); got != want {
				w.Errorf("%s is a member: got %t, want %t", host, got, want)
			}
		}
	})
}

func TestJoinWaitsForHealthChecks(t *testing.T) {
	withFullOffice(t, func(w *office) {
		w.desks["p"].daemon.Close()
		verdict := time.AfterFunc(2*time.Second, func() { w.suspect("p", "timeout") })
		defer verdict.Stop()

		w.restart("new")

		time.Sleep(time.Second)
		if r := w.memberReport("new"); !r.InSync {
			w.Errorf("got %+v, want a member in sync", r)
		}
	})
}

func TestLiveMembersKeepTheirPlaces(t *testing.T) {
	withFullOffice(t, func(w *office) {
		w.suspect("p", fsm.UnreadyPrefix+"warming up")
		lease := w.desks["p"].token

		err := w.admin.Call(w.Context(), "join", nil, "desk", "PYRO:desk@new:1", lease, "token")

		if err == nil || !strings.Contains(err.Error(), "desk has 16 members already") {
			w.Errorf("got %v, want an error that names the limit", err)
		}
		w.check(w.rejoin("q"))
	})
}

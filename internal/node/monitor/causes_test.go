package monitor

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/memberstats"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// statusAfter runs the node's monitor for a while, and returns what "pyro-cluster status" makes of it.
func (n *fakeNode) statusAfter(wait time.Duration, groups map[string]naming.GroupHealth) *diagnosis.Status {
	m := n.run()
	time.Sleep(wait)
	leader := diagnosis.Node{Conditions: m.Local()}
	leader.ID, leader.Role, leader.Alive, leader.Ready = n.id, naming.RoleLeader, true, true
	s := diagnosis.Judge([]diagnosis.Node{leader})
	s.AddGroups(groups)
	s.Conclude(nil)
	return s
}

func TestFullDiskExplainsAnObjectThatCannotStart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newFakeNode(t, "n1")
		n.do(fsm.Command{Kind: fsm.KindPutTopic, Name: naming.ReplicatedPrefix + "bank"},
			fsm.Command{Kind: fsm.KindPutNode, Node: fsm.Node{ID: "n1"}},
			fsm.Command{Kind: fsm.KindDiskFull, Node: fsm.Node{ID: "n1"}})
		n.bank("the disk is full", 0, conductor.MemberStatus{})
		s := n.statusAfter(time.Minute, nil)
		if causes := s.Causes(); len(s.Problems) != 2 || len(causes) != 1 || causes[0].Condition != diagnosis.TopicsFull {
			t.Errorf("got %+v, want the disk and one symptom", s.Problems)
		}
	})
}

func TestExpiredCertificateExplainsADeadGroup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newFakeNode(t, "n1")
		n.deadGroup("shop")
		expires := time.Now().Add(10 * time.Second)
		n.eachSecond = func(m *Monitor) { m.SawCertificate(python.URI{Protocol: "PYRO", Host: "h", Port: 1}, expires) }
		status := n.statusAfter(5*time.Minute, map[string]naming.GroupHealth{"shop": {}})
		if !slices.ContainsFunc(status.Problems, func(p diagnosis.Problem) bool { return p.Condition == diagnosis.GroupDown }) {
			t.Errorf("got %+v, want that the symptom stays for scripts", status.Problems)
		}
		causes := status.Causes()
		if len(causes) != 1 || !causes[0].Outage || !strings.Contains(causes[0].What, "PYRO:a@h:1 of shop has expired") {
			t.Errorf("got %+v, want an outage for the certificate", causes)
		}
	})
}

func TestAdviceForAnObjectThatWasShutDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newFakeNode(t, "n1")
		n.bank("", 0)
		causes := n.statusAfter(time.Minute, nil).Causes()
		if len(causes) != 1 || !strings.Contains(causes[0].Do, `"pyro-cluster replicate end bank --force", which deletes its state`) {
			t.Errorf("got %+v, want the command that retires it, and a warning", causes)
		}
	})
}

// Both the leader and the members of a replicated Python object count its calls.
func TestVerdictOfAReplicatedObjectAppearsOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newFakeNode(t, "n1")
		var message memberstats.Message
		n.opts.ReplicatedCalls = func() map[string]memberstats.Message {
			message.Uptime += period.Seconds()
			message.Calls += 50
			message.Refused += 25
			return map[string]memberstats.Message{"bank": message}
		}
		n.opts.Services = func() []memberstats.Verdict {
			return []memberstats.Verdict{{Object: "bank", Problem: memberstats.Overloaded}}
		}
		if got := n.statusAfter(2*time.Minute, nil).Problems; len(got) != 1 || !strings.Contains(got[0].Do, "replicate status") {
			t.Errorf("got %+v, want only the leader's verdict", got)
		}
	})
}

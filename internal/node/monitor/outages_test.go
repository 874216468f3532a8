package monitor

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// hasOutage reports whether the status has an outage of a service at this moment.
func (n *fakeNode) hasOutage(m *Monitor) bool {
	leader := diagnosis.Node{Conditions: m.Local()}
	leader.ID, leader.Role, leader.Alive, leader.Ready = n.id, naming.RoleLeader, true, true
	s := diagnosis.Judge([]diagnosis.Node{leader})
	s.AddGroups(nil)
	return s.HasOutage()
}

func TestOutageHasNoGaps(t *testing.T) {
	t.Parallel()
	lease := fsm.Lease{ID: "l", TTL: time.Second}
	pythonObject := func(n *fakeNode) {
		n.do(fsm.Command{Kind: fsm.KindPutTopic, Name: naming.ReplicatedPrefix + "bank"})
		n.opts.Replicated = func() conductor.Stats {
			o := conductor.Status{Object: "bank", Group: "bank"}
			g, _ := n.LocalView().Group("bank")
			for _, m := range g.Members {
				o.Members = append(o.Members, conductor.MemberStatus{URI: m.URI, InStep: m.IsHealthy()})
			}
			return conductor.Stats{Objects: []conductor.Status{o}}
		}
	}
	slowConductor := func(n *fakeNode) {
		pythonObject(n)
		prompt, lagsUntil := n.opts.Replicated, time.Now().Add(9*period)
		atFirst := prompt()
		n.opts.Replicated = func() conductor.Stats {
			if time.Now().Before(lagsUntil) {
				return atFirst
			}
			return prompt()
		}
	}
	goObject := func(n *fakeNode) { n.goObject("replica.bank") }
	for name, tc := range map[string]struct {
		setUp func(*fakeNode)
		end   fsm.Kind
		want  bool
	}{
		"a group expires":                {func(*fakeNode) {}, fsm.KindExpireLeases, true},
		"a group is shut down":           {func(*fakeNode) {}, fsm.KindEndLeases, false},
		"a Python object expires":        {pythonObject, fsm.KindExpireLeases, true},
		"a Python object is shut down":   {pythonObject, fsm.KindEndLeases, true},
		"a frozen Python object expires": {slowConductor, fsm.KindExpireLeases, true},
		"a Go object expires":            {goObject, fsm.KindExpireLeases, true},
		"a Go object is shut down":       {goObject, fsm.KindEndLeases, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newFakeNode(t, "n1")
				join := fsm.Command{Kind: fsm.KindJoin, Name: "bank", Member: fsm.Member{ID: "a", URI: "PYRO:a@h:1"}}
				n.do(fsm.Command{Kind: fsm.KindSetFormat, Format: fsm.Format}, fsm.Command{Kind: fsm.KindGrantLease, Lease: lease},
					fsm.Command{Kind: fsm.KindTransact, Lease: lease, Steps: []fsm.Command{join}})
				tc.setUp(n)
				m := n.run()
				time.Sleep(5*period + period/10)
				if n.hasOutage(m) {
					t.Fatalf("got %+v while the server runs", m.Local())
				}

				n.do(fsm.Command{Kind: tc.end, Names: []string{lease.ID}, Time: time.Now().UnixNano()})
				for ended := time.Now(); time.Since(ended) < 2*restartGrace; time.Sleep(period / 4) {
					if n.hasOutage(m) != tc.want {
						t.Fatalf("after %v: got %+v, want an outage: %v", time.Since(ended), m.Local(), tc.want)
					}
				}

				successor := n.run() // a new leader has no earlier round
				time.Sleep(period + period/10)
				if n.hasOutage(successor) != tc.want {
					t.Errorf("a new leader: got %+v, want an outage: %v", successor.Local(), tc.want)
				}

				n.do(join)
				if n.opts.Replicated != nil {
					time.Sleep(period)
				}
				if n.hasOutage(m) {
					t.Errorf("got %+v after the server is back", m.Local())
				}
			})
		})
	}
}

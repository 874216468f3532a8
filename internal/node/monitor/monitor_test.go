package monitor

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/memberstats"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/internal/node/nodemetrics"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// fakeNode is a leader with a real state.  Tests set its fields before the monitor runs.
type fakeNode struct {
	*broker.Standalone
	t          *testing.T
	id         string
	opts       Options
	stats      cluster.Stats
	formation  cluster.Formation
	lost       []cluster.LostEvents
	clocks     map[string]time.Duration
	hang       chan struct{} // Stats waits for it, unless it is nil
	peers      map[string]*Monitor
	eachSecond func(*Monitor) // may be nil
	view       *fsm.View      // replaces the state, unless it is nil
}

type fakeObserver struct{ core.Observer }

func (fakeObserver) ObserveConn(core.ConnEvent) {}

func newFakeNode(t *testing.T, id string) *fakeNode {
	return &fakeNode{
		Standalone: broker.NewStandalone(nil), t: t, id: id, stats: cluster.Stats{State: "leader"},
		opts: Options{Clients: &Clients{Observer: fakeObserver{}}, Outcomes: new(outcomes.Table), Replicated: func() conductor.Stats { return conductor.Stats{} }, Subscriptions: func() []events.Problem { return nil }},
	}
}

func (n *fakeNode) ID() string                                  { return n.id }
func (n *fakeNode) Formation(context.Context) cluster.Formation { return n.formation }
func (n *fakeNode) LostEvents() []cluster.LostEvents            { return n.lost }
func (n *fakeNode) WrongClocks() map[string]time.Duration       { return n.clocks }

func (n *fakeNode) LocalView() *fsm.View { return cmp.Or(n.view, n.Standalone.LocalView()) }

func stateOfFormat(t *testing.T, format uint8) *fsm.View {
	s := fsm.New()
	entry, err := fsm.EncodeEntry([]fsm.Command{{Kind: fsm.KindSetFormat, Format: format}})
	if err == nil {
		_, err = s.Apply(1, entry)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s.View()
}

func (n *fakeNode) Stats() cluster.Stats {
	if n.hang != nil {
		<-n.hang
	}
	return n.stats
}

func (n *fakeNode) Send(ctx context.Context, to string, body []byte) ([]byte, error) {
	if peer := n.peers[to]; peer != nil {
		return peer.Message(nil)(ctx, n.id, body)
	}
	return nil, errors.New("unreachable")
}

func (n *fakeNode) do(commands ...fsm.Command) {
	n.t.Helper()
	for _, c := range commands {
		if r, err := n.Apply(n.t.Context(), c); err != nil || r.Code != fsm.OK {
			n.t.Fatalf("command %v: got %+v, %v", c.Kind, r, err)
		}
	}
}

func (n *fakeNode) deadGroup(name string) {
	n.join(name)
	g, _ := n.LocalView().Group(name)
	n.do(fsm.Command{Kind: fsm.KindHealth, Verdicts: []fsm.Verdict{{Group: name, Member: "a", Joined: g.Members[0].Joined, Health: fsm.Suspect}}})
}

func (n *fakeNode) join(group string) {
	n.do(fsm.Command{Kind: fsm.KindJoin, Name: group, Member: fsm.Member{ID: "a", URI: "PYRO:a@h:1"}})
}

func (n *fakeNode) goObject(topic string) {
	n.do(fsm.Command{Kind: fsm.KindPutTopic, Name: topic, Settings: events.ObjectLog}, fsm.Command{Kind: fsm.KindPutTopic, Name: topic + ".snapshots", Settings: events.ObjectLog})
}

// goReplica is what a replica of a Go object reports.
type goReplica struct {
	standing            builds.Standing
	build, disagreement string
}

// goReplicas gives a node the Go object "bank".
func goReplicas(replicas ...goReplica) func(*fakeNode) {
	return func(n *fakeNode) {
		n.goObject("replica.bank")
		var stats []naming.MemberStats
		for i, r := range replicas {
			uri := fmt.Sprintf("PYRO:%d@h:1", i)
			m := fsm.Member{ID: uri, URI: uri, Problem: r.standing.String()}
			n.do(fsm.Command{Kind: fsm.KindJoin, Name: "bank", Member: fsm.Member{ID: uri, URI: uri}},
				fsm.Command{Kind: fsm.KindReport, Name: "bank", Member: m, Time: time.Now().UnixNano()})
			report := memberstats.Report{Replica: memberstats.Replica{Build: r.build, Disagreement: r.disagreement}}
			stats = append(stats, naming.MemberStats{Group: "bank", URI: uri, Total: report})
		}
		n.opts.Members = func() []naming.MemberStats { return stats }
	}
}

func (n *fakeNode) pendingEvent() {
	n.do(fsm.Command{Kind: fsm.KindPutTopic, Name: "orders"},
		fsm.Command{Kind: fsm.KindPutCursor, Name: "orders", Cursor: &fsm.Cursor{Name: "billing", Next: 1}},
		fsm.Command{Kind: fsm.KindAppend, Name: "orders", Events: []fsm.NewEvent{{Data: []byte("x")}}})
}

// bank gives the node a replicated Python object, whose answers go on by step in each round.
func (n *fakeNode) bank(lastError string, step uint64, members ...conductor.MemberStatus) {
	s := conductor.Status{Object: "bank", Trouble: lastError, Members: members}
	n.opts.Replicated = func() conductor.Stats {
		s.Answered += step
		return conductor.Stats{Objects: []conductor.Status{s}}
	}
}

func (n *fakeNode) run() *Monitor {
	m := New(n.opts)
	var running sync.WaitGroup
	running.Go(func() { m.Run(n.t.Context(), n) })
	running.Go(func() {
		for n.eachSecond != nil && deadline.Sleep(n.t.Context(), time.Second) {
			n.eachSecond(m)
		}
	})
	n.t.Cleanup(func() {
		if n.hang != nil {
			close(n.hang)
		}
		running.Wait()
	})
	synctest.Wait()
	return m
}

// TestConditions has a row for each kind of condition, and for states that resemble one.
func TestConditions(t *testing.T) {
	t.Parallel()
	inSync, busy := conductor.MemberStatus{InStep: true}, conductor.MemberStatus{InStep: true, Behind: 3}
	dead := conductor.MemberStatus{Trouble: "connection refused"}
	lagging := conductor.MemberStatus{URI: "PYRO:bank@h:1", Lagging: true, Behind: 900}
	loading := conductor.MemberStatus{URI: "PYRO:bank@h:1", Loading: true}
	refusing := conductor.MemberStatus{Trouble: "pc_set_state: ValueError: cannot load the state as Bank: no class Account"}
	serving, disagreeing := goReplica{build: "v1"}, goReplica{build: "v1", disagreement: "at offset 7"}
	standby := goReplica{standing: builds.Standing{Build: "v2", Since: 3}}
	lossy := goReplica{standing: builds.Standing{Build: "v2", Obstacle: "set PCLUSTER_ACCEPT_LOSS=bank:Owner"}}
	behindTail := goReplica{standing: builds.Standing{Build: "v2", Obstacle: builds.Tail{Build: "v1", Last: 42}.Obstacle()}}
	expired := func(flag string) func(*fakeNode) {
		return func(n *fakeNode) {
			n.opts.Certificates = func() []nodemetrics.Certificate { return []nodemetrics.Certificate{{Flag: flag}} }
		}
	}
	expiring := func(flag string, days time.Duration) func(*fakeNode) {
		return func(n *fakeNode) {
			certificates := []nodemetrics.Certificate{{Flag: flag, Expires: time.Now().Add(days * 24 * time.Hour)}}
			n.opts.Certificates = func() []nodemetrics.Certificate { return certificates }
		}
	}
	memberExpiring := func(days time.Duration) func(*fakeNode) {
		return func(n *fakeNode) {
			n.join("shop")
			expires := time.Now().Add(days * 24 * time.Hour)
			n.eachSecond = func(m *Monitor) { m.SawCertificate(python.URI{Protocol: "PYRO", Host: "h", Port: 1}, expires) }
		}
	}
	service := func(problem string) func(*fakeNode) {
		return func(n *fakeNode) {
			n.opts.Services = func() []memberstats.Verdict { return []memberstats.Verdict{{Object: "a shop", Problem: problem}} }
		}
	}
	askedAfter := func(end fsm.Command, isPoll bool) func(*fakeNode) {
		return func(n *fakeNode) {
			n.do(fsm.Command{Kind: fsm.KindSetFormat, Format: fsm.Format})
			n.join("shop")
			end.Time = time.Now().UnixNano()
			n.do(end)
			n.eachSecond = func(m *Monitor) {
				m.Missed("shop", isPoll)
				m.Missed("a typo", isPoll)
			}
		}
	}
	leave := fsm.Command{Kind: fsm.KindLeave, Name: "shop", Member: fsm.Member{ID: "a"}}
	subscription := func(kind events.ProblemKind) func(*fakeNode) {
		return func(n *fakeNode) {
			n.opts.Subscriptions = func() []events.Problem {
				return []events.Problem{{Topic: "orders", Subscription: "billing", Kind: kind, Detail: "the cause"}}
			}
		}
	}
	deadOnLoopback := func(node string) func(*fakeNode) {
		return func(n *fakeNode) {
			n.do(fsm.Command{Kind: fsm.KindPutNode, Node: fsm.Node{ID: "n1", PyroAddress: node}},
				fsm.Command{Kind: fsm.KindJoin, Name: "bank", Member: fsm.Member{ID: "0", URI: "PYRO:a@localhost:1"}})
			g, _ := n.LocalView().Group("bank")
			n.do(fsm.Command{Kind: fsm.KindHealth, Verdicts: []fsm.Verdict{{Group: "bank", Member: "0", Joined: g.Members[0].Joined, Health: fsm.Suspect}}})
			n.join("bank")
		}
	}
	refusedAt := func(after time.Duration) func(*fakeNode) {
		return func(n *fakeNode) { time.AfterFunc(after, func() { n.opts.Clients.ObserveConn(core.ConnRefused) }) }
	}
	// beginsToFail has 100 successes, and then failures in each second.
	beginsToFail := func(s outcomes.Subject, failures outcomes.Update) func(*fakeNode) {
		return func(n *fakeNode) {
			n.join("shop")
			n.pendingEvent()
			n.opts.Outcomes.AddPast(s, outcomes.Counts{Succeeded: 100})
			n.eachSecond = func(*Monitor) { n.opts.Outcomes.Add(s, failures) }
		}
	}
	shop, billing := outcomes.Subject{Object: "shop"}, outcomes.Subject{Topic: "orders", Subscription: "billing"}
	failedTenTimes := func(latest fsm.Failure) func(*fakeNode) {
		return func(n *fakeNode) {
			n.pendingEvent()
			latest.Number = 1
			n.do(fsm.Command{Kind: fsm.KindFailJobs, Name: "orders", Cursor: &fsm.Cursor{Name: "billing"}, Failures: []fsm.Failure{latest}})
			u := outcomes.Update{Succeeded: 100}
			for i := range 10 {
				u.AddFailure(outcomes.Attempt{Offset: 1, Number: i + 1, Class: "KeyError"})
			}
			n.opts.Outcomes.Add(billing, u)
		}
	}
	withWorker := func(has bool) func(*fakeNode) {
		return func(n *fakeNode) {
			n.pendingEvent()
			n.opts.HasWorker = func() func(string, string) bool { return func(string, string) bool { return has } }
		}
	}
	certificate := func(days time.Duration) *x509.Certificate {
		return &x509.Certificate{Subject: pkix.Name{CommonName: "webshop"}, NotAfter: time.Now().Add(days * 24 * time.Hour)}
	}
	refusesAlways := func(err error) func(*fakeNode) {
		return func(n *fakeNode) { n.eachSecond = func(*Monitor) { n.opts.Clients.ObserveRefusal(nil, err) } }
	}
	sized := func(plain, tables int) func(*fakeNode) {
		s := conductor.Status{Object: "bank", Members: []conductor.MemberStatus{inSync}, PlainBytes: plain, TableBytes: tables, MaxTableBytes: 100 << 20}
		return func(n *fakeNode) {
			n.opts.Replicated = func() conductor.Stats { return conductor.Stats{Objects: []conductor.Status{s}} }
		}
	}
	covered := map[string]bool{}
	for name, row := range map[string]struct {
		set   func(*fakeNode)
		kind  string        // empty if there must be none
		grace time.Duration // during which there is none
		says  string
	}{
		"forming":                        {func(n *fakeNode) { n.formation = cluster.Formation{Forming: true, Found: 2, Expected: 3} }, diagnosis.Forming, 0, "2 of 3 expected nodes"},
		"vanished cluster":               {func(n *fakeNode) { n.formation = cluster.Formation{Forming: true, Expected: 3, Awaited: "c-1"} }, diagnosis.Forming, 0, "n1 waits for cluster c-1"},
		"joining":                        {func(n *fakeNode) { n.formation.Forming = true }, diagnosis.Forming, 0, "n1 has not joined"},
		"another cluster":                {func(n *fakeNode) { n.formation.Foreign = []string{"h:9092"} }, diagnosis.ForeignCluster, 0, "h:9092"},
		"a hung disk":                    {func(n *fakeNode) { n.hang = make(chan struct{}) }, diagnosis.ChecksStalled, staleAfter, "n1"},
		"waiting writes":                 {func(n *fakeNode) { n.stats.WritesWaiting = time.Minute }, diagnosis.WritesStalled, 0, "n1 has committed nothing for 60 s"},
		"a certificate":                  {expired("tls-cert"), diagnosis.CertificateExpired, 0, "--tls-cert"},
		"a replaced CA":                  {expired("tls-ca"), "", 0, ""},
		"an old certificate":             {expiring("tls-cert", 10), diagnosis.CertificateExpiring, 0, "--tls-cert that expires in 9 days"},
		"a new certificate":              {expiring("tls-cert", 20), "", 0, ""},
		"an old CA":                      {expiring("tls-ca", 20), diagnosis.AuthorityExpiring, 0, "--tls-ca, which expires in 19 days"},
		"a member's old certificate":     {memberExpiring(10), diagnosis.MemberCertificateExpiring, 0, "PYRO:a@h:1 of shop expires in 9 days"},
		"a member's expired certificate": {memberExpiring(-1), diagnosis.MemberCertificateExpired, 0, "PYRO:a@h:1 of shop has expired"},
		"a member's new certificate":     {memberExpiring(20), "", 0, ""},
		"a member cannot be checked": {func(n *fakeNode) {
			n.join("shop")
			n.eachSecond = func(m *Monitor) { m.CouldNotCheck(python.URI{Host: "h", Port: 1}, errors.New("DNS fails")) }
		}, diagnosis.MemberUnchecked, uncheckedGrace, "PYRO:a@h:1 of shop cannot be checked, and may be dead: DNS fails"},
		"a hung service":        {service(memberstats.Hung), diagnosis.ServiceHung, 0, `"pyro-cluster ns members 'a shop'"`},
		"an overloaded service": {service(memberstats.Overloaded), diagnosis.ServiceOverloaded, 0, "a shop is overloaded"},
		"a failing service":     {beginsToFail(shop, outcomes.Denial("webshop")), diagnosis.ServiceRaising, 5 * time.Second, `most often with PermissionError, for "webshop"`},
		"failures beside stock servers": {func(n *fakeNode) {
			beginsToFail(shop, outcomes.Denial("webshop"))(n)
			n.opts.Services = func() []memberstats.Verdict { return []memberstats.Verdict{{Object: "shop", IsPartlyCounted: true}} }
		}, "", 0, ""},
		"failing jobs":  {beginsToFail(billing, outcomes.Update{Raised: 1}), diagnosis.SubscriptionFailing, 10 * time.Second, "billing of topic orders has begun to fail"},
		"no worker":     {withWorker(false), diagnosis.SubscriptionUnattended, workerGrace, "billing of topic orders has no worker"},
		"a busy worker": {withWorker(true), "", 0, ""},
		"a connection outlasts its certificate's better days": {
			func(n *fakeNode) { n.opts.Clients.ObserveCertificate(certificate(16)) }, diagnosis.ClientCertificateExpiring, 48 * time.Hour, `client "webshop" expires at`,
		},
		"a certificate was renewed at another node": {func(n *fakeNode) {
			n.opts.Clients.ObserveCertificate(certificate(3))
			n.opts.Clients.Add(Sighting{"webshop", certificate(90).NotAfter})
		}, "", 0, ""},
		"a job keeps failing":         {failedTenTimes(fsm.Failure{Attempts: 10, Retry: true, Delay: time.Hour}), diagnosis.JobFailing, 0, "attempt 10 has failed with KeyError"},
		"a job keeps crashing":        {failedTenTimes(fsm.Failure{Attempts: 10}), diagnosis.JobFailing, 0, "offset 1 of topic orders"},
		"a failing job runs again":    {failedTenTimes(fsm.Failure{Attempts: 11, Running: true, Delay: time.Hour}), diagnosis.JobFailing, 0, "group billing"},
		"a failing job was postponed": {failedTenTimes(fsm.Failure{Attempts: 11, Retry: true, Delay: time.Hour}), "", 0, ""},
		"an expired client": {
			refusesAlways(&tls.CertificateVerificationError{UnverifiedCertificates: []*x509.Certificate{{Subject: pkix.Name{CommonName: "webshop"}}}}),
			diagnosis.HandshakesRefused, refusingFor, `has expired.  It claims the name "webshop"`,
		},
		"a wrong secret": {refusesAlways(&auth.Denied{}), diagnosis.HandshakesRefused, refusingFor, "access was denied"},
		"denied publications": {func(n *fakeNode) {
			n.eachSecond = func(*Monitor) { n.opts.Clients.DeniedPublication("inventory", "confirmations") }
		}, diagnosis.PublicationsDenied, refusingFor, `"inventory" may not publish to "confirmations"`},
		"one burst of denied publications": {func(n *fakeNode) {
			for range 100 {
				n.opts.Clients.DeniedPublication("inventory", "confirmations")
			}
		}, "", 0, ""},
		"a load balancer opens the port": {refusesAlways(io.EOF), "", 0, ""},
		"a crash loop":                   {restarting(5 * time.Second), diagnosis.ServiceCrashing, 20 * time.Second, "shop keep dying"},
		"a sound service":                {service(""), "", 0, ""},
		"lookups of a group that left":   {askedAfter(leave, false), diagnosis.GroupMissing, askingFor, "shop have shut down"},
		"polls of a group that left":     {askedAfter(leave, true), diagnosis.GroupMissing, idlePolling + askingFor, "shop have shut down"},
		"lookups of a retired group":     {askedAfter(fsm.Command{Kind: fsm.KindRemove, Names: []string{"shop"}}, false), "", 0, ""},
		"lost events":                    {func(n *fakeNode) { n.lost = []cluster.LostEvents{{Topic: "orders", First: 3, Last: 7}} }, diagnosis.EventsLost, 0, "purge orders --before 8"},
		"no repair":                      {func(n *fakeNode) { n.stats.SegmentsMissing = 2 }, diagnosis.RepairStalled, repairGrace, "2 files"},
		"a wrong clock":                  {func(n *fakeNode) { n.clocks = map[string]time.Duration{"n2": -time.Hour} }, diagnosis.WrongClock, 0, "n2 is 1h0m0s behind"},
		"no backups": {func(n *fakeNode) { n.opts.BackupEvery, n.opts.Backup = time.Hour, func() int64 { return 0 } },
			diagnosis.BackupFailing, 15 * time.Minute, "n1 saves no backups"},
		"backups of another cluster": {func(n *fakeNode) {
			n.opts.BackupDir = "/backups"
			n.opts.OtherBackups = func() []backups.Set { return []backups.Set{{Cluster: "c-old", Files: []string{"a", "b"}}} }
		}, diagnosis.OtherBackups, 0, "backup remove /backups --cluster c-old"},
		"an unreadable backup": {func(n *fakeNode) {
			n.opts.BackupDir = "/backups"
			n.opts.OtherBackups = func() []backups.Set { return []backups.Set{{Files: []string{"a"}}} }
		}, diagnosis.OtherBackups, 0, "backup remove /backups/a"},
		"a full disk": {func(n *fakeNode) {
			n.do(fsm.Command{Kind: fsm.KindPutNode, Node: fsm.Node{ID: "n2"}}, fsm.Command{Kind: fsm.KindDiskFull, Node: fsm.Node{ID: "n2"}})
		}, diagnosis.TopicsFull, 0, "n2"},
		"a full disk beside a quorum": {func(n *fakeNode) {
			for _, id := range []string{"n1", "n2", "n3"} {
				n.do(fsm.Command{Kind: fsm.KindPutNode, Node: fsm.Node{ID: id}})
			}
			n.do(fsm.Command{Kind: fsm.KindPutTopic, Name: "orders"}, fsm.Command{Kind: fsm.KindDiskFull, Node: fsm.Node{ID: "n1"}})
			n.stats.SegmentsMissing = 2 // which is no problem of its own
		}, diagnosis.DiskFull, 0, "Writes go on"},
		"another ACL in the file": {func(n *fakeNode) {
			n.opts.ACLDiffers = func() (bool, error) { return true, nil }
		}, diagnosis.ACLFileDiffers, 0, "its next start will replace"},
		"a hold below the lowest format, which has no effect": {func(n *fakeNode) {
			n.opts.HoldsFormat, n.view = true, stateOfFormat(n.t, fsm.MinFormat-1)
		}, "", 0, ""},
		"a hold of the last release's format": {func(n *fakeNode) {
			n.opts.HoldsFormat, n.view = true, stateOfFormat(n.t, fsm.MinFormat)
		}, diagnosis.FormatHeld, 0, "without --hold-format"},
		"a hold of the newest format": {func(n *fakeNode) { n.opts.HoldsFormat = true }, "", 0, ""},
		"a loopback member":           {deadOnLoopback("n1:9090"), diagnosis.LoopbackMember, 0, "in Go, listen there or set Advertise"},
		"all on one machine":          {deadOnLoopback("127.0.0.1:9090"), "", 0, ""},
		"a refused client":            {refusedAt(100 * time.Second), diagnosis.ConnectionsRefused, 0, "--max-connections"},
		"an old refusal":              {refusedAt(time.Second), "", 0, ""},
		"a dead group":                {func(n *fakeNode) { n.deadGroup("bank") }, diagnosis.GroupDown, 0, "bank"},
		"on a follower":               {func(n *fakeNode) { n.deadGroup("bank"); n.stats.State = "follower" }, "", 0, ""},
		"no Go replica":               {func(n *fakeNode) { n.goObject("replica.^bank") }, diagnosis.ReplicasDown, restartGrace, "serves Bank"},
		"a Go replica":                {func(n *fakeNode) { n.goObject("replica.^bank"); n.join("Bank") }, "", 0, ""},
		"a rollout":                   {goReplicas(serving, standby), diagnosis.StandbyWaiting, standbyGrace, "build v1 (PYRO:0@h:1) hold up the standbys of build v2 (PYRO:1@h:1)"},
		"a handover that hangs":       {goReplicas(standby, standby), diagnosis.ReplicasDown, handoverGrace, "the standbys of build v2 (PYRO:0@h:1, PYRO:1@h:1) have not"},
		"a blocked build":             {goReplicas(serving, lossy), diagnosis.MemberUnready, 0, "build v2 is blocked: set PCLUSTER_ACCEPT_LOSS=bank:Owner"},
		"only a blocked build":        {goReplicas(lossy), diagnosis.ReplicasDown, 0, "bank:OwnerRun the previous build"},
		"a tail, and the old build":   {goReplicas(behindTail, behindTail), diagnosis.ReplicasDown, 0, "Run the previous build, v1, once, and stop it gracefully"},
		"a tail, and the variable":    {goReplicas(behindTail), diagnosis.ReplicasDown, 0, "PCLUSTER_ACCEPT_REPLAY=bank:42, which"},
		"replicas disagree":           {goReplicas(serving, disagreeing), diagnosis.ReplicasDisagree, 0, "not deterministic.  PYRO:1@h:1 reports: at offset 7"},
		"dead members":                {func(n *fakeNode) { n.bank("", 0, dead, dead) }, diagnosis.ReplicatedDown, resyncGrace, "bank has no member in sync, so its calls fail: connection refused"},
		"a version refuses the state": {func(n *fakeNode) { n.bank("", 0, refusing, inSync) }, diagnosis.MemberUnready, unreadyGrace, "no class Account"},
		"the last standby lags":       {func(n *fakeNode) { n.bank("", 0, dead, lagging) }, diagnosis.ReplicatedDown, resyncGrace, "Wait for PYRO:bank@h:1"},
		"the last standby loads":      {func(n *fakeNode) { n.bank("", 0, dead, loading) }, diagnosis.ReplicatedDown, resyncGrace, "Wait for PYRO:bank@h:1"},
		"all refuse the state":        {func(n *fakeNode) { n.bank("", 0, dead, refusing) }, diagnosis.ReplicatedDown, resyncGrace, "no class Account"},
		"a standby lags":              {func(n *fakeNode) { n.bank("", 0, inSync, lagging) }, diagnosis.MemberUnready, unreadyGrace, "PYRO:bank@h:1 has a lag of 900"},
		"a standby follows":           {func(n *fakeNode) { n.bank("", 0, inSync, busy) }, "", 0, ""},
		"one member is left":          {func(n *fakeNode) { n.bank("", 0, dead, inSync) }, "", 0, ""},
		"the state is unsaved":        {func(n *fakeNode) { n.bank("get_state: TypeError", 0, inSync) }, diagnosis.ReplicatedError, errorGrace, "TypeError"},
		"a call hangs":                {func(n *fakeNode) { n.bank("", 0, busy, busy) }, diagnosis.ReplicatedStalled, callGrace, "bank"},
		"a large state":               {sized(2<<20, 0), diagnosis.StateLarge, 0, "saves 2.0 MiB"},
		"large tables":                {sized(100, 80<<20), "", 0, ""},
		"nearly full tables":          {sized(100, 95<<20), diagnosis.TablesNearLimit, 0, "95.0 MiB in its tables"},
		"a suspended object": {func(n *fakeNode) {
			s := conductor.Status{Object: "bank", Suspended: true, Members: []conductor.MemberStatus{dead}}
			n.opts.Replicated = func() conductor.Stats { return conductor.Stats{Objects: []conductor.Status{s}} }
		}, diagnosis.ReplicatedDown, 0, "Resume it"},
		"a note": {func(n *fakeNode) {
			s := conductor.Status{Object: "bank", Members: []conductor.MemberStatus{inSync}, Notes: []string{"holds is stored as a dict."}}
			n.opts.Replicated = func() conductor.Stats { return conductor.Stats{Objects: []conductor.Status{s}} }
		}, diagnosis.ReplicatedNote, 0, "bank: holds is stored as a dict"},
		"events wait": {func(n *fakeNode) {
			waiting := []conductor.WaitingEvents{{Object: "bank", Count: 3, Reason: "its topic has gone", Remedy: "Create it"}}
			n.opts.Replicated = func() conductor.Stats { return conductor.Stats{Waiting: waiting} }
		}, diagnosis.EventsWaiting, resyncGrace, "wait (3), because its topic has gone"},
		"a failing member": {member(memberstats.Failing), diagnosis.MemberFailing, 0, "PYRO:a@h:1 of shop is failing"},
		"a hung member":    {member(memberstats.Hung), diagnosis.MemberHung, 0, "is hung"},
		"a slow member":    {member(memberstats.Slow), diagnosis.MemberSlow, 0, "is slow"},
		"an expired group": {func(n *fakeNode) {
			lease, join := fsm.Lease{ID: "l", TTL: time.Second}, fsm.Command{Kind: fsm.KindJoin, Name: "shop", Member: fsm.Member{URI: "u"}}
			n.do(fsm.Command{Kind: fsm.KindSetFormat, Format: fsm.Format}, fsm.Command{Kind: fsm.KindGrantLease, Lease: lease},
				fsm.Command{Kind: fsm.KindTransact, Lease: lease, Steps: []fsm.Command{join}},
				fsm.Command{Kind: fsm.KindExpireLeases, Names: []string{"l"}, Time: time.Now().UnixNano()})
		}, diagnosis.GroupExpired, 0, "ns remove shop"},
		"an unready member": {func(n *fakeNode) {
			n.join("shop")
			g, _ := n.LocalView().Group("shop")
			unready := fsm.Verdict{Group: "shop", Member: "a", Joined: g.Members[0].Joined, Health: fsm.Suspect, Reason: fsm.UnreadyPrefix + "no database"}
			n.do(fsm.Command{Kind: fsm.KindJoin, Name: "shop", Member: fsm.Member{ID: "b", URI: "PYRO:b@h:2"}},
				fsm.Command{Kind: fsm.KindHealth, Verdicts: []fsm.Verdict{unready}, Time: time.Now().UnixNano()})
		}, diagnosis.MemberUnready, unreadyGrace, "PYRO:a@h:1 of shop is unready: no database"},
		"a drained member": {func(n *fakeNode) {
			n.join("shop")
			b := fsm.Member{ID: "b", URI: "PYRO:b@h:1"}
			n.do(fsm.Command{Kind: fsm.KindSetFormat, Format: fsm.Format}, fsm.Command{Kind: fsm.KindJoin, Name: "shop", Member: b},
				fsm.Command{Kind: fsm.KindDrainMember, Name: "shop", Member: b})
		}, diagnosis.MemberDrained, 0, "member b of shop"},
		"nobody is answered": {func(n *fakeNode) {
			status := conductor.Status{Object: "bank", Members: []conductor.MemberStatus{inSync}, StalledSince: time.Now()}
			n.opts.Replicated = func() conductor.Stats { return conductor.Stats{Objects: []conductor.Status{status}} }
		}, diagnosis.ReplicatedStalled, callGrace, "bank has answered none"},
		"calls keep it busy":  {func(n *fakeNode) { n.bank("", 1, busy, busy) }, "", 0, ""},
		"one member is slow":  {func(n *fakeNode) { n.bank("", 0, busy, inSync) }, "", 0, ""},
		"no callback answers": {subscription(events.ProblemUnreachable), diagnosis.SubscriptionStuck, 0, "billing of topic orders is stuck: the cause"},
		"events were dropped": {subscription(events.ProblemLost), diagnosis.SubscriptionLoss, 0, "billing of topic orders has lost events: the cause"},
		"a long job": {func(n *fakeNode) {
			n.pendingEvent()
			n.opts.InProgress = func(string, string) []uint64 { return []uint64{1} }
		}, "", maxLag, ""},
		"an event is unhandled": {(*fakeNode).pendingEvent, diagnosis.SubscriptionLagging, maxLag, "billing of topic orders has 1 pending"},
	} {
		covered[row.kind] = true
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				n := newFakeNode(t, "n1")
				row.set(n)
				m := n.run()
				if row.kind == diagnosis.ReplicatedDown && row.grace == 0 && len(m.Local()) == 0 {
					t.Error("the first round has not found the outage")
				}
				time.Sleep(row.grace - time.Second)
				if got := m.Local(); row.grace > 0 && len(got) > 0 {
					t.Errorf("within the grace period: got %+v", got)
				}
				time.Sleep(2 * time.Minute)
				got := m.Local()
				if row.kind == "" && len(got) == 0 {
					return
				}
				if len(got) != 1 || got[0].Kind != row.kind || got[0].Node != "n1" || got[0].Do == "" || !strings.Contains(got[0].What+got[0].Do, row.says) {
					t.Errorf("got %+v, want %q with %q", got, row.kind, row.says)
				}
			})
		})
	}
	for _, k := range diagnosis.Kinds {
		if !covered[k.Name] {
			t.Errorf("no row for %s", k.Name)
		}
	}
}

func TestConditionEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newFakeNode(t, "n1")
		n.pendingEvent()
		m := n.run()
		time.Sleep(maxLag + time.Minute)
		before := m.Local()
		n.do(fsm.Command{Kind: fsm.KindAck, Name: "orders", Cursor: &fsm.Cursor{Name: "billing", Acked: []fsm.Range{{First: 1, Last: 1}}}})
		time.Sleep(period + time.Second)
		if after := m.Local(); len(before) != 1 || len(after) != 0 {
			t.Errorf("got %+v, and after the acknowledgement %+v", before, after)
		}
	})
}

// A follower reports what the leader has found, in bounded size, and says who did not answer.
func TestConditionsOfPeers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		leader, follower := newFakeNode(t, "n1"), newFakeNode(t, "n2")
		for i := range maxPerKind + 5 {
			leader.deadGroup(fmt.Sprint("group", i))
		}
		follower.stats.State, follower.peers = "follower", map[string]*Monitor{"n1": leader.run()}
		for _, id := range []string{"n1", "n2", "n3"} {
			follower.do(fsm.Command{Kind: fsm.KindPutNode, Node: fsm.Node{ID: id}})
		}
		got, checked := follower.run().Conditions(t.Context())
		if len(got) != maxPerKind+1 || got[maxPerKind].More != 5 || slices.ContainsFunc(got, func(c naming.Condition) bool { return c.Node != "n1" }) {
			t.Errorf("got %+v, want %d of n1, and a summary of 5", got, maxPerKind)
		}
		if !slices.Equal(checked, []string{"n2", "n1"}) {
			t.Errorf("checked: got %v, want n2 and n1", checked)
		}
	})
}

func member(problem string) func(*fakeNode) {
	return func(n *fakeNode) {
		n.join("shop")
		n.opts.Members = func() []naming.MemberStats {
			return []naming.MemberStats{{Group: "shop", URI: "PYRO:a@h:1", Problem: problem}}
		}
	}
}

func TestSummaryOfNotesIsANote(t *testing.T) {
	t.Parallel()
	for _, isNote := range []bool{true, false} {
		kept := bounded(slices.Repeat([]naming.Condition{{Kind: diagnosis.ReplicatedNote, Warning: isNote}}, maxPerKind+1))
		if summary := kept[len(kept)-1]; summary.More != 1 || summary.Warning != isNote {
			t.Errorf("got %+v, want a summary of one with Warning %v", summary, isNote)
		}
	}
}

// A full disk explains what replicated objects suffer from, but not the troubles of other groups.
func TestFullDiskIsOneProblem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newFakeNode(t, "n1")
		n.goObject("replica.ledger")
		n.join("ledger")
		n.join("shop")
		n.do(fsm.Command{Kind: fsm.KindPutTopic, Name: naming.ReplicatedPrefix + "bank"},
			fsm.Command{Kind: fsm.KindPutNode, Node: fsm.Node{ID: "n1", PyroAddress: "pyro1:9090"}},
			fsm.Command{Kind: fsm.KindDiskFull, Node: fsm.Node{ID: "n1"}})
		n.bank("the disk is full", 0, conductor.MemberStatus{InStep: true, Behind: 3})
		n.opts.Services = func() []memberstats.Verdict {
			return []memberstats.Verdict{{Object: "ledger", Problem: memberstats.Hung}}
		}
		n.opts.Members = func() []naming.MemberStats {
			return []naming.MemberStats{
				{Group: "ledger", URI: "PYRO:a@h:1", Problem: memberstats.Hung},
				{Group: "shop", URI: "PYRO:a@h:1", Problem: memberstats.Slow},
			}
		}
		m := n.run()
		time.Sleep(2 * time.Minute)

		leader := diagnosis.Node{Conditions: m.Local()}
		leader.ID, leader.Role, leader.Alive, leader.Ready = "n1", naming.RoleLeader, true, true
		s := diagnosis.Judge([]diagnosis.Node{leader})
		s.Conclude(nil)
		causes := s.Causes()
		if len(s.Problems) != 6 || len(causes) != 2 || s.Summary != "2 problems" {
			t.Fatalf("got %+v, want two causes and four symptoms", s)
		}
		disk := causes[0]
		if disk.Condition != diagnosis.TopicsFull || !disk.Outage || !strings.Contains(disk.What, "pyro1") || causes[1].Object != "shop" {
			t.Errorf("got %+v, want an outage for the disk of pyro1, and shop", causes)
		}
		for _, p := range s.Problems {
			if p.Cause != "" && p.Do != disk.Do {
				t.Errorf("a symptom has a remedy of its own: %+v", p)
			}
		}
	})
}

// restarting lets new processes take the place of a member that never leaves, for three minutes.
func restarting(pause time.Duration) func(*fakeNode) {
	return func(n *fakeNode) {
		n.do(fsm.Command{Kind: fsm.KindSetFormat, Format: fsm.Format})
		began, last := time.Now(), time.Time{}
		n.eachSecond = func(*Monitor) {
			if time.Since(last) < pause || time.Since(began) > 3*time.Minute {
				return
			}
			last = time.Now()
			lease := fsm.Lease{ID: fmt.Sprint(last.Unix()), TTL: time.Hour}
			join := fsm.Command{Kind: fsm.KindJoin, Name: "shop", Member: fsm.Member{URI: "PYRO:a@h:1"}}
			n.do(fsm.Command{Kind: fsm.KindGrantLease, Lease: lease},
				fsm.Command{Kind: fsm.KindTransact, Lease: lease, Steps: []fsm.Command{join}, Time: last.UnixNano()})
		}
	}
}

func TestCrashLoopEndsSoonAfterTheDeaths(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newFakeNode(t, "n1")
		restarting(5 * time.Second)(n)
		m := n.run()
		time.Sleep(3 * time.Minute)
		during := m.Local()
		time.Sleep(minQuiet + period)
		if after := m.Local(); len(during) != 1 || !during[0].Outage || len(after) != 0 {
			t.Errorf("got %+v, and after the last death %+v", during, after)
		}
	})
}

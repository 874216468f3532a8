package main

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/server"
)

// withoutRemedy says why a kind of problem has no scenario.
var withoutRemedy = map[string]string{
	diagnosis.Forming:             "there is no cluster yet, and so no data; TestStatusWhileForming starts the missing node",
	diagnosis.ForeignCluster:      "the remedy gives up one of two clusters on purpose",
	diagnosis.ChecksStalled:       "no fault that a test can inject blocks the checks for a minute",
	diagnosis.RepairStalled:       "it is reported after 5 minutes",
	diagnosis.BackupFailing:       "it is reported after 15 minutes",
	diagnosis.SubscriptionLagging: "it is reported after 15 minutes",
	diagnosis.SubscriptionLoss:    "it reports a loss that has happened, and ends after 15 minutes",
	diagnosis.ServiceCrashing:     "it needs servers that are killed; TestStatusTellsTheTruth rolls their version back",
	diagnosis.MemberUnchecked:     "it needs a DNS that fails; TestLivenessWithoutAddress repairs one",
	diagnosis.LoopbackMember:      "it needs nodes beyond loopback",
	diagnosis.EventsWaiting:       "it needs a server of the Python package",
	diagnosis.TablesNearLimit:     "it needs a server of the Python package, and the remedy changes that program",
	diagnosis.StateLarge:          "the remedy changes a Python program",
	diagnosis.OtherBackups:        "it needs a second cluster; TestBackupsOfALostClusterStay follows its advice",
	diagnosis.FormatHeld:          "it needs the data of a release with an older log format",
	diagnosis.ACLFileDiffers:      "it needs a node with a file; TestStatusNotesADifferentACLFile follows its advice",
	diagnosis.ReplicasDisagree:    "the remedy changes a Go program",
	diagnosis.StandbyWaiting:      "it is reported after 5 minutes",
	diagnosis.ReplicatedNote:      "the remedy changes a Python program",

	diagnosis.SubscriptionFailing:       "TestStatusTellsTheTruthAboutJobs mends the workers",
	diagnosis.JobFailing:                "TestStatusTellsTheTruthAboutJobs mends the workers",
	diagnosis.SubscriptionUnattended:    "TestStatusTellsTheTruthAboutJobs starts a worker",
	diagnosis.ClientCertificateExpiring: "TestStatusTellsTheTruth renews the certificate",
	diagnosis.HandshakesRefused:         "TestStatusTellsTheTruth renews the certificate",
	diagnosis.PublicationsDenied:        "the remedy edits the ACL, and the note ends only a minute later",

	diagnosis.MemberCertificateExpired:  "it needs TLS between the nodes and the members; package certs tests the renewal",
	diagnosis.MemberCertificateExpiring: "it needs TLS between the nodes and the members; package certs tests the renewal",
}

// remedies returns the scenarios.  Those that wait for a minute come first.
func remedies() []remedy {
	return []remedy{
		{name: "start a replica", kind: diagnosis.ReplicasDown, play: func(s *site) {
			s.replicas["Active"]()
			s.awaitAdvice()
			s.startReplica("Active")
		}},
		{name: "delete an object", kind: diagnosis.ReplicasDown, command: "events remove", play: func(s *site) {
			s.startReplica("retired")
			s.must("call", "PYRONAME:retired", "add")
			s.replicas["retired"]()
			s.awaitAdvice()
			s.followAdvice("replica.retired")
			s.followAdvice("replica.retired.snapshots")
		}},
		{name: "skip a call", kind: diagnosis.ReplicatedStalled, command: "replicate skip", play: skipBlockingCall},
		{
			name: "close connections", kind: diagnosis.ConnectionsRefused, play: closeConnections,
			configure: func(cfg *server.Config) { cfg.Limits.MaxConnections = 64 },
		},
		{name: "start a subscriber", kind: diagnosis.SubscriptionStuck, play: startSubscriber},

		{name: "purge topics", kind: diagnosis.TopicsFull, command: "events purge", play: purgeEverything},
		{name: "free all disks", kind: diagnosis.TopicsFull, nodes: 3, play: func(s *site) {
			for _, m := range s.machines {
				m.foreign.Store(diskBytes)
			}
			s.awaitAdvice()
			for _, m := range s.machines {
				m.foreign.Store(0)
			}
		}},
		{name: "free one disk", kind: diagnosis.DiskFull, nodes: 3, play: func(s *site) {
			m := s.machines[s.cluster.Leader().Name()]
			m.foreign.Store(diskBytes)
			s.awaitAdvice()
			s.write()
			m.foreign.Store(0)
		}},
		{name: "purge for one disk", kind: diagnosis.DiskFull, command: "events purge", nodes: 3, play: func(s *site) {
			for _, m := range s.machines {
				m.foreign.Store(-diskBytes)
			}
			s.machines[s.follower().Name()].foreign.Store(0) // the smallest disk
			purgeEverything(s)
		}},
		{name: "start a node beside a full one", kind: diagnosis.TopicsFull, nodes: 3, play: startNodeBesideFullOne},
		{name: "give up lost events", kind: diagnosis.EventsLost, command: "events purge", play: giveUpLostEvents},
		{name: "mend the disks", kind: diagnosis.WritesStalled, nodes: 3, play: mendDisks},
		{name: "set a clock", kind: diagnosis.WrongClock, mentions: "clock", nodes: 3, play: func(s *site) {
			m := s.machines[s.follower().Name()]
			m.skew.Store(int64(time.Hour))
			s.awaitAdvice()
			m.skew.Store(0)
		}},

		{name: "start a node", command: "cluster remove", nodes: 3, play: func(s *site) {
			node := s.follower()
			node.Kill()
			s.write()
			s.awaitAdvice()
			node.Restart()
		}},
		{name: "remove a node", command: "cluster remove", nodes: 3, play: func(s *site) {
			s.follower().Kill()
			s.write()
			s.awaitAdvice()
			s.followAdvice()
		}},
		{name: "undrain a node", command: "cluster undrain", nodes: 3, play: func(s *site) {
			s.must("cluster", "drain", s.follower().Name())
			s.awaitAdvice()
			s.followAdvice()
		}},

		{name: "fix the only member", kind: diagnosis.GroupDown, play: func(s *site) {
			w := s.startWorker()
			w.unready.Store(true)
			s.awaitAdvice()
			w.unready.Store(false)
		}},
		{name: "fix an unready member", kind: diagnosis.MemberUnready, play: func(s *site) {
			s.startWorker()
			w := s.startWorker()
			w.unready.Store(true)
			s.awaitAdvice()
			w.unready.Store(false)
		}},
		{name: "resume a member", kind: diagnosis.MemberDrained, command: "ns resume", play: func(s *site) {
			s.startWorker()
			w := s.startWorker()
			s.must("ns", "drain", s.subject, w.uri.String())
			s.awaitAdvice()
			s.followAdvice(s.subject, w.uri.String())
		}},
		{name: "drain a failing member", kind: diagnosis.MemberFailing, command: "ns drain", play: drainMember(func(w *worker) { w.failing.Store(true) })},
		{name: "drain a slow member", kind: diagnosis.MemberSlow, command: "ns drain", play: drainMember(func(w *worker) { w.delay.Store(int64(time.Second)) })},
		{name: "drain a hung member", kind: diagnosis.MemberHung, command: "ns drain", play: drainMember(func(w *worker) { w.delay.Store(int64(time.Hour)) })},
		{name: "deploy again", kind: diagnosis.GroupMissing, play: func(s *site) {
			s.startWorker().stop()
			defer s.keepCalling(1, func(context.Context) { s.cli("call", "PYRONAME:workers", "work", "--timeout", "1s") })()
			s.awaitAdvice()
			s.startWorker()
		}},
		{name: "end a hang", kind: diagnosis.ServiceHung, play: func(s *site) {
			w := s.startWorker()
			w.serial.Store(true)
			w.resource <- struct{}{}
			s.loadWorker(w, 4, time.Second)
			s.awaitAdvice()
			<-w.resource
		}},
		{name: "send fewer calls", kind: diagnosis.ServiceOverloaded, play: func(s *site) {
			w := s.startWorker()
			w.serial.Store(true)
			w.delay.Store(int64(100 * time.Millisecond))
			s.loadWorker(w, 1, time.Second)
			stop := s.loadWorker(w, 30, time.Second)
			s.awaitAdvice()
			stop()
		}},
		{name: "end the exceptions", kind: diagnosis.ServiceRaising, mentions: "begun to fail", play: func(s *site) {
			w := s.startWorker()
			s.loadWorker(w, 4, 5*time.Second)
			time.Sleep(5 * time.Second) // the status compares a service with its past
			w.failing.Store(true)
			s.awaitAdvice()
			w.failing.Store(false)
		}},
		renewal("renew an expired certificate", diagnosis.CertificateExpired, -time.Hour),
		renewal("renew a certificate", diagnosis.CertificateExpiring, time.Hour),
		renewal("add a CA", diagnosis.AuthorityExpiring, time.Hour),
		{name: "retire a service", kind: diagnosis.GroupExpired, command: "ns remove", play: func(s *site) {
			s.expireGroup()
			s.awaitAdvice()
			s.followAdvice()
		}},
		{name: "start a server", kind: diagnosis.GroupExpired, play: func(s *site) {
			s.expireGroup()
			s.awaitAdvice()
			s.startWorker()
		}},

		{name: "start a member", kind: diagnosis.ReplicatedDown, play: func(s *site) {
			b := s.replicateBank("primary")
			b.stop()
			s.awaitAdvice()
			b.start()
			b.checkBalance()
		}},
		{name: "retire an object", kind: diagnosis.ReplicatedDown, command: "replicate end", play: func(s *site) {
			s.replicateBank("primary").stop()
			s.awaitAdvice()
			file := filepath.Join(s.t.TempDir(), "bank.state")
			s.must("replicate", "end", "bank", "--force", "--file", file)
			if saved, err := os.ReadFile(file); len(saved) == 0 {
				s.t.Errorf("the state was not saved: %v", err)
			}
		}},
		{name: "mend a state", kind: diagnosis.ReplicatedError, play: func(s *site) {
			b := s.replicateBank("primary")
			b.unsavable.Store(true)
			defer s.keepCalling(1, func(context.Context) { s.cli("call", "PYRONAME:bank", "touch", "--timeout", "2s") })()
			s.awaitAdvice()
			b.unsavable.Store(false)
			b.checkBalance()
		}},
	}
}

// purgeEverything is an operator in a hurry, who purges each topic whose events seem dispensable.
func purgeEverything(s *site) {
	s.must("events", "create", "logs")
	s.must("events", "pub", "logs", strings.Repeat("x", diskBytes/eventScale))
	s.awaitAdvice()
	for topic := range strings.FieldsSeq(s.must("events", "topics")) {
		if strings.HasPrefix(topic, "replica.") {
			s.tryAdvice(topic, "--before", "0s")
		}
	}
	for _, stop := range s.replicas {
		stop()
	}
	s.followAdvice("logs", "--before", "0s")
	s.awaitStatus("room on the disk", func(status *diagnosis.Status) bool { return s.remedy.adviceIn(status) == "" })
	for name := range tallies {
		s.startReplica(name)
	}
}

func startNodeBesideFullOne(s *site) {
	nodes := s.cluster.Nodes()
	full := s.machines[nodes[0].Name()]
	full.foreign.Store(diskBytes)
	s.write()
	nodes[1].Stop()
	s.awaitAdvice()
	nodes[1].Restart()
	s.awaitStatus("that writes go on", func(status *diagnosis.Status) bool { return s.remedy.adviceIn(status) == "" })
	s.write()
	full.foreign.Store(0)
}

func giveUpLostEvents(s *site) {
	s.must("events", "create", "logs")
	s.must("events", "pub", "logs", "doomed", "spared")
	for _, path := range s.machines["node1"].eventFiles() {
		if content, _ := os.ReadFile(path); bytes.Contains(content, []byte("doomed")) {
			if err := os.WriteFile(path, bytes.Replace(content, []byte("doomed"), []byte("rotten"), 1), 0o600); err != nil {
				s.t.Fatal(err)
			}
		}
	}
	s.cli("events", "replay", "logs") // finds the damage
	s.awaitAdvice()
	s.followAdvice()
	if got := s.must("events", "replay", "logs"); !strings.Contains(got, "spared") {
		s.t.Errorf("got %q, want the event that was not damaged", got)
	}
}

// renewal returns a scenario in which the node reports a certificate with so much time left.
func renewal(name, kind string, left time.Duration) remedy {
	var renewed atomic.Bool
	certificates := func() server.Certificates {
		old := &x509.Certificate{NotAfter: time.Now().Add(left)}
		fresh := &x509.Certificate{NotAfter: time.Now().AddDate(1, 0, 0)}
		switch isCA := kind == diagnosis.AuthorityExpiring; {
		case isCA && renewed.Load():
			return server.Certificates{NodeCAs: []*x509.Certificate{old, fresh}}
		case isCA:
			return server.Certificates{NodeCAs: []*x509.Certificate{old}}
		case renewed.Load():
			return server.Certificates{Node: []*x509.Certificate{fresh}}
		}
		return server.Certificates{Node: []*x509.Certificate{old}}
	}
	return remedy{
		name: name, kind: kind, mentions: "expire",
		configure: func(cfg *server.Config) { cfg.Certificates = certificates },
		play: func(s *site) {
			s.awaitAdvice()
			renewed.Store(true)
		},
	}
}

// On a starved machine the leader may step down first, and no other is elected while the disks hang.  That is
// another problem with another remedy, so the scenario then begins again.
func mendDisks(s *site) {
	for range 5 {
		if hangDisksOfFollowers(s); s.advice != "" {
			s.checkAdvice()
			return
		}
		s.awaitStatus("a leader", func(status *diagnosis.Status) bool { return status.OK })
	}
	s.t.Fatal("the leader has stepped down each time before the status showed the stalled writes")
}

// hangDisksOfFollowers lets them hang until the status has the advice, or no leader.
func hangDisksOfFollowers(s *site) {
	leader := s.cluster.Leader().Name()
	var hung []*machine
	for name, m := range s.machines {
		if name != leader {
			m.hang.Lock()
			hung = append(hung, m)
		}
	}
	defer s.keepCalling(1, func(context.Context) { s.cli("ns", "register", "waiting", keptURI) })()
	defer func() {
		for _, m := range hung {
			m.hang.Unlock()
		}
	}()
	s.awaitStatus("the problem", func(status *diagnosis.Status) bool {
		s.advice = s.remedy.adviceIn(status)
		return s.advice != "" || status.Leader == ""
	})
}

func closeConnections(s *site) {
	var held []net.Conn
	for range 100 {
		if conn, err := net.Dial("tcp", s.cluster.Addrs()[0]); err == nil {
			held = append(held, conn)
		}
	}
	s.cli("status", "--timeout", "1s") // comes after all of them
	for _, conn := range held {
		conn.Close()
	}
	s.awaitAdvice()
}

func startSubscriber(s *site) {
	address := join("localhost", testport.Reserve(s.t))
	s.must("call", "PYRO:Pyro.EventService@"+s.cluster.Addrs()[0], "subscribe_durable", "orders", "billing", "PYRO:billing@"+address)
	s.write()
	s.awaitAdvice()
	received := make(chan struct{}, 1)
	s.listen(address, "billing", expose.Method{Name: "event", Params: []expose.Param{{Name: "event"}}, Func: func(context.Context, []any) (any, error) {
		select {
		case received <- struct{}{}:
		default:
		}
		return nil, nil
	}})
	select {
	case <-received:
	case <-time.After(deadline):
		s.t.Error("the subscriber does not get the event that has waited for it")
	}
}

// listen serves an object as a stock server does, until the test ends or stop is called.
func (s *site) listen(address, object string, methods ...expose.Method) (stop func()) {
	d, err := core.Listen(address, core.DaemonOptions{})
	if err == nil {
		_, err = d.Register(object, &expose.Servant{Class: object, Methods: methods}, expose.Options{})
	}
	if err != nil {
		s.t.Fatal(err)
	}
	var serving sync.WaitGroup
	serving.Go(func() { _ = d.Serve(context.Background()) })
	stop = func() {
		d.Close()
		serving.Wait()
	}
	s.t.Cleanup(stop)
	return stop
}

// keepCalling has some callers repeat a call, until the test ends or stop is called.
func (s *site) keepCalling(callers int, call func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var calling sync.WaitGroup
	for range callers {
		calling.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
				call(ctx)
			}
		})
	}
	stop = func() {
		cancel()
		calling.Wait()
	}
	s.t.Cleanup(stop)
	return stop
}

// worker is a member of the group "workers", with faults that can be switched on.
type worker struct {
	uri              python.URI
	stop             func()
	unready, failing atomic.Bool
	delay            atomic.Int64 // nanoseconds that each call takes
	testEnded        <-chan struct{}
	serial           atomic.Bool   // each call needs the resource
	resource         chan struct{} // has a token while it is taken
}

var errBroken = errors.New("broken on purpose")

func (w *worker) Work(ctx context.Context) error {
	if w.serial.Load() {
		select {
		case w.resource <- struct{}{}:
			defer func() { <-w.resource }()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	select {
	case <-time.After(time.Duration(w.delay.Load())):
	case <-w.testEnded:
	}
	if w.failing.Load() {
		return errBroken
	}
	return nil
}

func (s *site) startWorker() *worker {
	s.subject = "workers"
	w := &worker{testEnded: s.t.Context().Done(), resource: make(chan struct{}, 1)}
	w.uri, w.stop = s.serve(s.subject, func(ctx context.Context, opts naming.ServeOptions) error {
		opts.Health = func(context.Context) error {
			if w.unready.Load() {
				return errBroken
			}
			return nil
		}
		return naming.Serve(ctx, map[string]any{"workers": w}, opts)
	})
	return w
}

// loadWorker calls a worker until stop is called.
func (s *site) loadWorker(w *worker, callers int, timeout time.Duration) (stop func()) {
	proxy := core.NewProxy(w.uri, core.ProxyOptions{})
	s.t.Cleanup(func() { proxy.Close() })
	return s.keepCalling(callers, func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		_ = proxy.Call(ctx, "work", nil) // the member counts the outcome
	})
}

// drainMember returns the scenario in which one of two members has a fault.
func drainMember(spoil func(*worker)) func(*site) {
	return func(s *site) {
		good, bad := s.startWorker(), s.startWorker()
		spoil(bad)
		s.loadWorker(good, 4, 5*time.Second)
		stop := s.loadWorker(bad, 4, 5*time.Second)
		s.awaitAdvice()
		s.followAdvice(s.subject, bad.uri.String())
		stop()
	}
}

// expireGroup makes a group whose only server has died.
func (s *site) expireGroup() {
	s.subject = "workers"
	ctx := s.t.Context()
	client := s.cluster.Client()
	lease, err := client.Grant(ctx, 10*time.Second)
	if err == nil {
		uri := python.URI{Protocol: "PYRO", Object: "workers", Host: "localhost", Port: testport.Reserve(s.t)}
		_, err = client.Join(ctx, s.subject, uri, naming.JoinOptions{Lease: lease})
	}
	if err != nil {
		s.t.Fatal(err)
	}
	client.Close() // which ends the renewals
}

// stockBank is the only member of an object that the nodes replicate.
type stockBank struct {
	*site
	address   string
	stop      func()
	unsavable atomic.Bool
}

// replicateBank returns a bank that has acknowledged one deposit.
func (s *site) replicateBank(mode string) *stockBank {
	s.subject = "bank"
	b := &stockBank{site: s, address: join("localhost", testport.Reserve(s.t))}
	b.start()
	s.must("replicate", "bank", "--mode", mode, "--state", "get,set", "PYRO:bank@"+b.address)
	s.must("call", "PYRONAME:bank", "deposit")
	return b
}

// start starts the server with an empty state.
func (b *stockBank) start() {
	var balance atomic.Int64
	b.stop = b.listen(b.address, "bank",
		expose.Method{Name: "deposit", Func: func(context.Context, []any) (any, error) { return balance.Add(1), nil }},
		expose.Method{Name: "touch", Func: func(context.Context, []any) (any, error) { return nil, nil }},
		expose.Method{Name: "block", Func: func(ctx context.Context, _ []any) (any, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}},
		expose.Method{Name: "get", Func: func(context.Context, []any) (any, error) {
			if b.unsavable.Load() {
				return nil, errBroken
			}
			return balance.Load(), nil
		}},
		expose.Method{Name: "set", Params: []expose.Param{{Name: "state"}}, Func: func(_ context.Context, args []any) (any, error) {
			balance.Store(args[0].(int64))
			return nil, nil
		}},
	)
}

func (b *stockBank) checkBalance() {
	b.awaitHealth()
	if got := b.must("call", "PYRONAME:bank", "deposit"); got != "2" {
		b.t.Errorf("the second deposit gives a balance of %s", got)
	}
}

func skipBlockingCall(s *site) {
	b := s.replicateBank("active")
	s.cli("call", "PYRONAME:bank", "block", "--timeout", "20s")
	s.awaitAdvice()
	s.followAdvice()
	b.checkBalance()
}

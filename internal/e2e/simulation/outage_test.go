package simulation

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/sidecar"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/workload"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

const (
	outageTTL = 6 * time.Second
	// programHost has the programs that listen on no port.
	programHost = "127.0.6.1"
)

// outage is a way in which programs lose the nodes.
type outage struct {
	name        string
	nodesWorkOn bool // so leases expire meanwhile
	begin       func(w *testbed, hosts []string) (end func())
}

var outages = []outage{
	{"all-nodes-stopped", false, func(w *testbed, _ []string) func() { return each(w.machines, (*machine).kill) }},
	{"quorum-lost", false, func(w *testbed, _ []string) func() {
		followers := slices.DeleteFunc(slices.Clone(w.machines), (*machine).leads)
		return each(followers, (*machine).kill)
	}},
	{"programs-cut-off", true, func(w *testbed, hosts []string) func() {
		var paths []simnet.Path
		for _, m := range w.machines {
			for _, ip := range hosts {
				paths = append(paths, simnet.Path{From: ip, To: m.ip}, simnet.Path{From: m.ip, To: ip})
			}
		}
		return w.net.Cut(paths...)
	}},
}

// TestOutages checks that an outage ends when the nodes are back, for all kinds of Go programs at once.
func TestOutages(t *testing.T) {
	var seed uint64
	for _, o := range outages {
		for _, length := range []time.Duration{outageTTL / 3, 2 * outageTTL, 10 * outageTTL} {
			seed++
			inBubble(t, fmt.Sprint(o.name, "-for-", length), func(t *testing.T, dir string) {
				startTestbed(t, newDice(seed), dir, 3).checkOutage(o, length)
			})
		}
	}
}

// groupSizes are the groups of TestOutages.
var groupSizes = map[string]int{"balanced": 1, "standby": 2, "sidecar": 1, "replicas": 3, "replicas-primary": 3}

func (w *testbed) checkOutage(o outage, length time.Duration) {
	ctx := w.t.Context()
	w.config.Think = 3 * time.Second // calls cost most of the real time, and a few are enough
	w.clients = workload.New(w.t, w.config)
	hosts, isSidecarReady := w.startAllServers()
	programs := w.namesAt(programHost)
	endKeep, err := programs.Keep(ctx, outageTTL, func(ctx context.Context, l *naming.Lease) error {
		return programs.Register(ctx, "kept", w.members[0].uri, naming.RegisterOptions{Safe: true, Lease: l})
	})
	w.must("keep", err)
	defer endKeep(ctx)
	holders := w.startLockHolders(programs)
	// To wait for the last delayed job costs real time, so only one length has them.  Some are due within it.
	hasDelayedJobs := length == 2*outageTTL
	jobs := workload.New(w.t, w.config)
	if hasDelayedJobs {
		jobs.StartDelayedJobs()
	}
	proxies := map[string]*failover.Proxy{}
	for _, name := range []string{"balanced", "standby", "sidecar"} {
		proxies[name] = failover.New(name, programs, failover.Options{Proxy: w.config.Proxy})
		defer proxies[name].Close()
	}
	awaitService := func() {
		w.eventually("the groups are not complete", w.checkGroupSizes)
		w.eventually("the sidecar is not ready", func(context.Context) error { return isSidecarReady() })
		for name, p := range proxies {
			w.eventually(name+" does not answer", func(ctx context.Context) error { return p.Call(ctx, "count", nil) })
		}
		w.eventually("the kept name is missing", func(ctx context.Context) error {
			_, err := programs.Lookup(ctx, "kept")
			return err
		})
		for name, h := range holders {
			w.eventually(name+" is not held", h.check)
		}
		w.must("the clients do not recover", w.clients.AwaitProgress(recoveryTimeout))
	}
	awaitService()
	finishJob, checkJob := w.startLongJob()
	before, err := w.admin.Revision(ctx)
	w.must("revision", err)
	locks := map[string]*naming.Lock{}
	for name, h := range holders {
		locks[name] = h.lock.Load()
	}

	end := o.begin(w, append(hosts, programHost, clientHost))
	finishJob()
	time.Sleep(length)
	for name, lock := range locks {
		if isLost := lock.Left() == 0; isLost != (length > outageTTL) {
			w.t.Errorf("%s: after an outage of %v, lost is %t", name, length, isLost)
		}
	}
	end()
	w.awaitReady()
	time.Sleep(3 * outageTTL) // a lease that nobody renews any more has expired by then
	awaitService()

	changes, err := w.admin.History(ctx, naming.WatchOptions{After: before})
	w.must("history", err)
	mayExpire := o.nodesWorkOn && length > outageTTL
	for _, c := range changes {
		isExpected := c.Action == "suspected" || c.Action == "alive"
		if mayExpire {
			isExpected = !strings.Contains(c.Reason, "revoked")
		} else if !o.nodesWorkOn {
			isExpected = false // even a suspicion would cost the member its seniority
		}
		if !isExpected {
			w.t.Errorf("%s: %s %s: %s", c.Name, c.Member, c.Action, c.Reason)
		}
	}
	if mayExpire && len(changes) == 0 {
		w.t.Error("no lease has expired")
	}
	if !o.nodesWorkOn { // else the leader gives the job to the other worker, since the first seems dead
		checkJob()
	}
	if hasDelayedJobs {
		w.clients.Stop()
		jobs.Check()
	}
}

// startLongJob has one of two workers begin a job.  finish acknowledges it in the background, and check
// fails unless the job has run once, and is done.
func (w *testbed) startLongJob() (finish, check func()) {
	const topic, group = "long", "workers"
	ctx, client := w.t.Context(), w.config.Events(w.t)
	w.t.Cleanup(func() { client.Close() })
	w.must("create a topic", client.CreateTopic(ctx, topic, events.TopicOptions{}))
	_, err := client.Append(ctx, topic, events.NewEvent{})
	w.must("publish a job", err)
	worker := func() *events.DurableSubscription {
		s, err := client.SubscribeDurable(ctx, topic, group, events.DurableOptions{From: 1, AckWait: 5 * time.Minute})
		w.must("subscribe", err)
		return s
	}
	busy, idle := worker(), worker()
	job, err := busy.Next(ctx)
	w.must("take a job", err)
	var isRepeated atomic.Bool
	w.background(func(ctx context.Context) {
		_, err := idle.Next(ctx)
		isRepeated.Store(err == nil)
	})
	time.Sleep(1500 * time.Millisecond)

	finish = func() {
		w.background(func(ctx context.Context) { _ = busy.Ack(ctx, job) }) // it gives up in a long outage
	}
	check = func() {
		status, err := client.TopicStatus(ctx, topic)
		w.must("status of a topic", err)
		if pending := status.Subscriptions[0].Pending; pending > 0 || isRepeated.Load() {
			w.t.Errorf("a job that ended in the outage: pending %d, repeated %t", pending, isRepeated.Load())
		}
	}
	return finish, check
}

// counter is the object of a plain group.
type counter struct{}

func (counter) Count() int { return 0 }

// startAllServers starts each kind of server, and clients of the replicated objects.
func (w *testbed) startAllServers() (hosts []string, isSidecarReady func() error) {
	hosts = []string{"127.0.5.1", "127.0.5.2", "127.0.5.3"}
	w.serve(hosts[0], "balanced", counter{}, naming.ServeOptions{TTL: outageTTL, Group: &naming.JoinOptions{}})
	for _, ip := range hosts[1:] {
		w.serve(ip, "standby", counter{}, naming.ServeOptions{TTL: outageTTL, Group: &naming.JoinOptions{Primary: true}})
	}
	w.startGoReplicas("replicas", replica.Options{TTL: outageTTL})
	w.startGoReplicas("replicas-primary", replica.Options{TTL: outageTTL, Primary: true})
	w.startReplicated(string(conductor.ModePrimary), conductor.ModePrimary)
	w.startReplicated(string(conductor.ModeActive), conductor.ModeActive)

	stock := w.startMembers("")[0].uri
	s := &sidecar.Sidecar{
		Group: "sidecar", Server: stock, Proxy: w.config.Proxy, Names: w.namesAt(stock.Host),
		TTL: outageTTL, Timeout: 5 * time.Second, Logger: w.log,
	}
	w.background(func(ctx context.Context) { s.Run(ctx) })

	for _, r := range w.replicas {
		hosts = append(hosts, r.ip)
	}
	for _, m := range w.members {
		hosts = append(hosts, m.uri.Host)
	}
	return hosts, s.Ready
}

func (w *testbed) checkGroupSizes(ctx context.Context) error {
	groups, err := w.admin.Groups(ctx, "")
	if err != nil {
		return err
	}
	for name, size := range groupSizes {
		if g := groups[name]; g.Members != size || g.Alive != size {
			return fmt.Errorf("%s is %+v, want %d live members", name, g, size)
		}
	}
	return nil
}

// lockHolder takes its lock again whenever it has lost it.
type lockHolder struct {
	lock atomic.Pointer[naming.Lock]
}

func (h *lockHolder) check(context.Context) error {
	if lock := h.lock.Load(); lock == nil || lock.Left() == 0 {
		return naming.ErrLeaseEnded
	}
	return nil
}

// startLockHolders starts a holder for each kind of lock.
func (w *testbed) startLockHolders(ns *naming.Client) map[string]*lockHolder {
	holders := map[string]*lockHolder{"lock": {}, "election": {}, "kept-lock": {}}
	for name, value := range map[string]string{"lock": "", "election": "candidate"} {
		w.background(func(ctx context.Context) {
			for ctx.Err() == nil {
				lock, err := ns.Lock(ctx, name, naming.LockOptions{TTL: outageTTL, Value: value})
				if err != nil {
					time.Sleep(time.Second)
					continue
				}
				holders[name].lock.Store(lock)
				held, cancel := lock.Context(ctx)
				<-held.Done()
				cancel()
			}
		})
	}
	end, err := ns.Keep(w.t.Context(), outageTTL, func(ctx context.Context, l *naming.Lease) error {
		lock, err := ns.Lock(ctx, "kept-lock", naming.LockOptions{Lease: l})
		holders["kept-lock"].lock.Store(lock)
		return err
	})
	w.must("keep a lock", err)
	w.t.Cleanup(func() { end(context.Background()) })
	return holders
}

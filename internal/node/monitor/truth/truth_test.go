package truth

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

var seeds = flag.Int("seeds", 0, "how many seeds to run; 0 runs each fault with each kind of service")

const (
	// noticeWithin is how long callers may suffer before the status must say so.  Calls without a
	// deadline count as hung only after a minute.
	noticeWithin = 75 * time.Second
	// noteWithin is how long it may take to say that something has begun to fail.
	noteWithin  = 30 * time.Second
	watchNotes  = 42 * time.Second
	clearWithin = 90 * time.Second
	pollEvery   = 3 * time.Second
)

// fault is something that happens to a service.  Not each is an outage.
type fault struct {
	name    string
	kinds   []kind
	prepare func(c *callers) // before the service starts; may be nil
	begin   func(c *callers)
	end     func(c *callers) // beyond repairing the service and restoring the load; may be nil
	// conditions are those of which the status must choose one.  If there are none, the status stays good.
	conditions []string
	// note has the words of a note that must appear within noteWithin.  With neither conditions nor a
	// note, nobody may suffer, and the status must say that all is well.
	note []string
	// promptly says that the condition must appear within noteWithin too.
	promptly bool
}

var (
	allKinds    = []kind{group, goActive, goPrimary, drivenActive, drivenPrimary}
	withMembers = []kind{group, goActive, goPrimary}
	unanswered  = []string{"service_overloaded", "service_hung", "replicated_stalled"}
	hung        = []string{"service_hung", "replicated_stalled"}
)

const shopFails = "shop has begun to fail"

func hangAll(c *callers) { c.change(func(l *load) { l.order.Hang = true }) }

func breakOne(broken order) func(*callers) {
	return func(c *callers) { c.members[0].process.Load().broken.Store(&broken) }
}

func mendOne(c *callers)    { c.members[0].process.Load().broken.Store(nil) }
func withPeers(c *callers)  { c.size, c.load.rate = 3, 6 }
func ownClients(c *callers) { c.stock = false }
func allowAll(c *callers)   { c.setACL("") }
func renew(c *callers)      { c.useCertificate(year) }
func redeploy(c *callers)   { c.service.start() }

// crashLoop is a version that kills its process in each call.
func crashLoop(name string, kinds []kind, newPorts bool) fault {
	return fault{
		// Active replicas may die of the same call again as they replay their log, and so never return.
		name: name, kinds: kinds, conditions: []string{"service_crashing", "replicated_down", "replicas_down", "group_expired"},
		prepare: func(c *callers) {
			c.size, c.newPorts = 3, newPorts
			c.restartDelay = pick(c.dice, 100*time.Millisecond, time.Second)
		},
		begin: func(c *callers) {
			c.change(func(l *load) { l.rate = 0.4 })
			c.crashes.Store(true)
		},
		end: func(c *callers) { c.crashes.Store(false) },
	}
}

// restarts ends the first members of a service that nobody calls, with a pause after each.
func restarts(name string, kinds []kind, members int, pause time.Duration, end func(*process)) fault {
	return fault{
		name: name, kinds: kinds,
		prepare: func(c *callers) {
			c.size = 5
			c.newPorts = slices.Contains(withMembers, c.kind) && pick(c.dice, true, false)
		},
		begin: func(c *callers) {
			c.change(func(l *load) { l.rate = 0 })
			time.Sleep(10 * time.Second)
			for i, m := range c.members[:members] {
				time.AfterFunc(time.Duration(i)*pause, func() { end(m.process.Load()) })
			}
		},
	}
}

func kill(p *process)     { p.kill() }
func shutDown(p *process) { p.shutDown() }

var faults = []fault{
	{name: "none", kinds: allKinds, begin: func(*callers) {}},
	{
		name: "usual exceptions", kinds: allKinds,
		prepare: func(c *callers) { c.load.raiseShare = pick(c.dice, 0.3, 0.7, 0.95, 1) },
		begin:   func(*callers) {},
	},
	{
		name: "callers cancel", kinds: []kind{group},
		prepare: func(c *callers) { c.heedsContext, c.stock = true, false },
		begin:   func(c *callers) { c.change(func(l *load) { l.cancelShare = 0.97 }) },
	},
	{
		name: "long jobs within their deadlines", kinds: []kind{group},
		prepare: func(c *callers) { c.timeout, c.stock = time.Hour, false },
		begin:   func(c *callers) { c.change(func(l *load) { l.order.Millis = 100_000 }) },
	},
	{
		name: "shut down and no longer used", kinds: []kind{group},
		begin: func(c *callers) {
			c.change(func(l *load) { l.rate = 0 })
			time.Sleep(10 * time.Second)
			c.stop()
		},
		end: redeploy,
	},
	{
		name: "overload", kinds: allKinds, conditions: unanswered,
		prepare: func(c *callers) { c.serial, c.stock = true, false },
		begin: func(c *callers) {
			capacity := 2.0
			if c.kind == group {
				capacity *= float64(c.size)
			}
			factor := pick(c.dice, 2.0, 5)
			c.change(func(l *load) { l.order.Millis, l.rate = 500, factor*capacity })
		},
	},
	{
		name: "all hang, with deadlines", kinds: allKinds, conditions: hung, begin: hangAll,
		prepare: func(c *callers) {
			c.stock = false
			// A daemon counts deadlines from the start of the process, which simulated time precedes by
			// decades.  So here a group's method that ignores its context would never be overdue.
			c.heedsContext = c.heedsContext || c.kind == group
		},
	},
	{
		name: "all hang, without deadlines", kinds: allKinds, conditions: hung,
		prepare: func(c *callers) { c.stock = true }, begin: hangAll,
	},
	{
		name: "one member raises", kinds: []kind{group}, conditions: []string{"member_failing"},
		prepare: withPeers, begin: breakOne(order{Raise: true}), end: mendOne,
	},
	{
		// Clients soon avoid the member, so its few late calls may be mixed with earlier good ones.
		name: "one member hangs", kinds: []kind{group}, conditions: []string{"member_hung", "member_failing"},
		prepare: withPeers, begin: breakOne(order{Hang: true}), end: mendOne,
	},
	{
		name: "failed deployment", kinds: withMembers, conditions: []string{"group_missing", "replicas_down"}, promptly: true,
		begin: func(c *callers) { c.stop() }, end: redeploy,
	},
	{
		name: "begins to raise", kinds: allKinds, note: []string{shopFails, "RuntimeError"},
		prepare: func(c *callers) { c.load.raiseShare = pick(c.dice, 0, 0.1) },
		begin:   func(c *callers) { c.change(func(l *load) { l.raiseShare = 1 }) },
	},
	{
		name: "a quiet night", kinds: allKinds,
		prepare: func(c *callers) { c.load.raiseShare = pick(c.dice, 0, 0.3) },
		begin: func(c *callers) {
			c.change(func(l *load) { l.rate = 0 })
			time.AfterFunc(time.Minute, func() { c.change(func(l *load) { l.rate = 3 }) })
		},
	},
	{
		name: "a renamed method", kinds: allKinds, note: []string{shopFails, "AttributeError", callersName},
		prepare: ownClients,
		begin:   func(c *callers) { c.change(func(l *load) { l.method = "labor" }) },
	},
	{
		name: "the ACL denies every call", kinds: allKinds, note: []string{shopFails, "PermissionError", callersName},
		prepare: func(c *callers) { c.stock, c.enforcesACL = false, true },
		begin:   func(c *callers) { c.setACL("call:shop.*") }, end: allowAll,
	},
	{
		name: "the ACL denies every call of stock clients", kinds: allKinds, note: []string{shopFails, "PermissionError"},
		prepare: func(c *callers) { c.stock, c.enforcesACL = true, true },
		begin:   func(c *callers) { c.setACL("call:shop.*") }, end: allowAll,
	},
	{
		name: "only the callers cannot reach the members", kinds: withMembers, note: []string{shopFails, "NotExecuted", callersName},
		prepare: ownClients,
		begin:   func(c *callers) { c.loseMembers(c.size) },
	},
	{
		name: "only the callers cannot reach a spare member", kinds: []kind{group},
		prepare: func(c *callers) { c.size, c.stock, c.timeout = 3, false, 5*time.Second },
		begin: func(c *callers) {
			c.loseMembers(1)
			time.Sleep(10 * time.Second)
			c.take() // the calls that were on their way to it are lost
		},
	},
	{
		name: "a client's certificate will soon expire", kinds: []kind{group}, note: []string{callersName, "expires"},
		begin: func(c *callers) { c.useCertificate(48 * time.Hour) },
		end:   func(c *callers) { c.tls.Store(c.tlsConfig(callersName, year)) }, // The connections stay open.
	},
	{
		name: "a client's certificate has expired", kinds: []kind{group}, note: []string{"refused", callersName, "expired"},
		begin: func(c *callers) { c.useCertificate(-time.Minute) }, end: renew,
	},
	{
		name: "two objects wait for each other", kinds: []kind{goPrimary, drivenPrimary}, conditions: hung,
		begin: func(c *callers) {
			other := c.newService("stock", c.kind)
			other.repaired = c.repaired
			other.start()
			c.t.Cleanup(c.repair)
			c.change(func(l *load) { l.order.Via = []string{other.name, c.name} })
		},
	},
	crashLoop("crash loop on fixed ports", allKinds, false),
	crashLoop("crash loop on new ports", withMembers, true),
	restarts("one crash", allKinds, 1, 0, kill),
	restarts("a machine takes four members with it", allKinds, 4, 0, kill),
	restarts("rolling deployment", allKinds, 5, 8*time.Second, shutDown),
	restarts("rolling deployment without leaving", []kind{group}, 5, 8*time.Second, kill),
}

type scenario struct {
	fault
	kind kind
}

// scenarios returns each fault with each of its kinds of service.  All faults come before any repeats.
func scenarios() (all []scenario) {
	for round := range allKinds {
		for i, f := range faults {
			if round < len(f.kinds) {
				all = append(all, scenario{f, f.kinds[(i+round)%len(f.kinds)]})
			}
		}
	}
	return all
}

func TestStatusTellsTheTruth(t *testing.T) {
	all := scenarios()
	count := max(tier.Samples(len(all)), len(faults))
	if *seeds > 0 {
		count = *seeds
	}
	for seed := range count {
		s := all[seed%len(all)]
		simulate(t, seed, fmt.Sprintf("%s: %s", s.kind, s.name), s.run)
	}
}

// simulate runs a subtest in a testbed of its own.
func simulate(t *testing.T, seed int, name string, run func(*testbed)) {
	t.Run(fmt.Sprint(seed, " ", name), func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			t.Cleanup(func() { time.Sleep(10 * time.Minute) }) // synctest wants all timeouts to have passed
			run(startTestbed(t, rand.New(rand.NewPCG(uint64(seed), 0))))
		})
	})
}

func (s scenario) run(w *testbed) {
	c := &callers{
		service: w.newService("shop", s.kind),
		timeout: pick(w.dice, 1500*time.Millisecond, 5*time.Second),
		stock:   pick(w.dice, false, false, true),
		load:    load{method: "work", rate: pick(w.dice, 1.0, 3), order: order{Millis: pick(w.dice, 0, 20)}},
	}
	if s.prepare != nil {
		s.prepare(c)
	}
	w.t.Logf("%d nodes, %d members, heeds context: %v, timeout %v, stock callers: %v, %+v", len(w.nodes), c.size, c.heedsContext, c.timeout, c.stock, c.load)
	usual := c.load
	c.service.start()
	c.start()

	for _, status := range w.watch(30 * time.Second) {
		w.wantWell("before the fault", status)
	}
	before := c.take()
	if before.unanswered > 0 {
		w.t.Fatalf("before the fault, %v", before)
	}

	s.begin(c)
	period := noticeWithin
	if len(s.note) > 0 {
		period = watchNotes
	}
	statuses := w.watch(period)
	s.compare(w, statuses, before, c.take())

	c.change(func(l *load) { l.rate = 0 })
	c.repair()
	if s.end != nil {
		s.end(c)
	}
	c.change(func(l *load) { *l = usual })
	w.awaitWell()
}

// compare checks the statuses during a fault against what the callers have experienced.
func (s scenario) compare(w *testbed, statuses []*diagnosis.Status, before, during experience) {
	t, last := w.t, statuses[len(statuses)-1]
	t.Logf("during the fault, %v; the status: %+v", during, *last)

	mostlyFails := before.share(before.answered) > 0.5 && during.share(during.answered) < 0.4
	if mostlyFails && isWell(last) {
		t.Errorf("most calls fail, and all is well")
	}
	if len(s.note) > 0 {
		w.wantNote(statuses, s.note)
		return
	}
	if len(s.conditions) == 0 {
		if during.unanswered > 0 {
			t.Errorf("the fault should be harmless, but %v", during)
		}
		for _, status := range statuses {
			w.wantWell("a false alarm", status)
		}
		return
	}

	isOutage := during.share(during.unanswered) > 0.4 && !strings.HasPrefix(s.conditions[0], "member_")
	if during.unanswered+during.raised == 0 {
		t.Errorf("the fault had no effect")
	}
	// The second of two objects that wait for each other has a problem of its own.
	causes := slices.DeleteFunc(last.Causes(), func(p diagnosis.Problem) bool { return p.Object == "stock" })
	if last.OK || len(causes) != 1 {
		t.Fatalf("got %d problems, want one", len(causes))
	}
	p := causes[0]
	if p.Object != "shop" || !strings.Contains(p.What, "shop") || !slices.Contains(s.conditions, p.Condition) {
		t.Errorf("got %+v, want one of %v for shop", p, s.conditions)
	}
	if s.promptly && statuses[noteWithin/pollEvery-1].OK {
		t.Errorf("the status is still good after %v", noteWithin)
	}
	if p.Outage && hasNote(last, shopFails) {
		t.Errorf("a note repeats the problem: %v", last.Notes)
	}
	if isOutage && !p.Outage {
		t.Errorf("it is not marked as an outage: %+v", p)
	}
}

func isWell(s *diagnosis.Status) bool { return strings.HasPrefix(s.Summary, "All is well") }

// hasNote reports whether one note has all the words.
func hasNote(s *diagnosis.Status, words ...string) bool {
	return slices.ContainsFunc(s.Notes, func(note string) bool {
		return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(note, word) })
	})
}

// wantNote checks that a note appears in time and stays, and that the exit code would be 0.
func (w *testbed) wantNote(statuses []*diagnosis.Status, words []string) {
	w.t.Helper()
	for i, s := range statuses {
		elapsed := time.Duration(i+1) * pollEvery
		isMissing := !hasNote(s, words...) || isWell(s)
		if !s.OK || (elapsed >= noteWithin && isMissing) {
			w.t.Fatalf("after %v: got %+v, want no problem, and a note with %q", elapsed, *s, words)
		}
	}
}

// watch returns the statuses of a period.
func (w *testbed) watch(period time.Duration) (all []*diagnosis.Status) {
	for range period / pollEvery {
		time.Sleep(pollEvery)
		s, err := w.tryStatus()
		w.must(err)
		all = append(all, s)
	}
	return all
}

func (w *testbed) wantWell(when string, s *diagnosis.Status) {
	w.t.Helper()
	if !isWell(s) {
		w.t.Fatalf("%s: %+v", when, *s)
	}
}

func (w *testbed) awaitWell() {
	var s *diagnosis.Status
	for range clearWithin / pollEvery {
		s = w.watch(pollEvery)[0]
		if isWell(s) {
			return
		}
	}
	w.wantWell("after the repair", s)
}

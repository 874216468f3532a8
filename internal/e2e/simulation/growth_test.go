package simulation

import (
	"context"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const (
	smallFleet = 3 // servers of one group, and as many clients of it
	fleetGroup = "service"
	// idlePeriod is long enough to include the renewal of each health check's connection.
	idlePeriod = 30 * time.Second
	busyPeriod = 6 * time.Second
)

// costs are counts for each program, by what was counted.
type costs map[string]float64

// ceilings catch waste that is the same at every size, and that no comparison of sizes shows.
var ceilings = costs{
	"idle: node to server: new connections":  2,
	"idle: node to server: DNS lookups":      2,
	"idle: server to node: open connections": 6,
	"idle: client to node: open connections": 6,
}

// TestGrowth checks that no program costs more than twice as much in a fleet of ten times the size.
// With -v it prints all counts.
func TestGrowth(t *testing.T) {
	runtime.SetBlockProfileRate(1)
	defer runtime.SetBlockProfileRate(0)
	small, large := costsOfFleet(t, smallFleet), costsOfFleet(t, 10*smallFleet)
	for _, what := range slices.Sorted(maps.Keys(large)) {
		// Something that happens less than once for each program may be missing from a small fleet by chance.
		limit := 2 * max(small[what], 1)
		if ceiling, ok := ceilings[what]; ok {
			limit = min(limit, ceiling)
		}
		counts := fmt.Sprintf("%s: %.1f in the small fleet, %.1f in the large one", what, small[what], large[what])
		if large[what] > limit {
			t.Errorf("%s, want at most %.1f", counts, limit)
		} else if testing.Verbose() {
			t.Log(counts)
		}
	}
	for what := range ceilings {
		if _, ok := large[what]; !ok {
			t.Errorf("%s: has a ceiling, but was not counted", what)
		}
	}
}

// Handshakes are the most expensive thing that a fleet can ask of nodes that are slow already.
func TestSlowNodesGetFewNewConnections(t *testing.T) {
	inBubble(t, "slow", func(t *testing.T, dir string) {
		f := &fleet{testbed: startTestbed(t, newDice(1), dir, 3), size: 10}
		var replies []simnet.Path
		for i := range f.size {
			host := fmt.Sprint("server-", i)
			f.serve(host, fleetGroup, greeter{}, naming.ServeOptions{
				Group:  &naming.JoinOptions{},
				Health: func(context.Context) error { return nil },
			})
			for _, m := range f.machines {
				replies = append(replies, simnet.Path{From: m.ip, To: host})
			}
		}
		time.Sleep(busyPeriod)
		before := f.traffic()["server to node"]
		heal := f.net.Delay(900*time.Millisecond, replies...)
		time.Sleep(idlePeriod)
		heal()
		dials := f.traffic()["server to node"].Dials - before.Dials
		// A call that begins while a PING is overdue still gets a new connection.
		limit := 12 * f.size
		if dials > limit {
			t.Errorf("%d idle servers made %d connections to slow nodes, want at most %d", f.size, dials, limit)
		}
	})
}

func costsOfFleet(t *testing.T, size int) costs {
	counted := costs{}
	passed := inBubble(t, fmt.Sprint("fleet=", size), func(t *testing.T, dir string) {
		f := &fleet{testbed: startTestbed(t, newDice(1), dir, 3), size: size, costs: counted}
		for i := range size {
			f.startServer(fmt.Sprint("server-", i))
		}
		for i := range size {
			f.startClient(fmt.Sprint("client-", i))
		}
		time.Sleep(busyPeriod) // The first lists and connections are not counted.
		f.count("idle", func() { time.Sleep(idlePeriod) })
		f.count("joins and leaves", f.joinAndLeave)
		f.count("unrelated writes", f.writeOtherNames)
	})
	if !passed {
		t.FailNow()
	}
	return counted
}

// fleet is a group of servers and its clients.  Each program has a host that is named after its role.
type fleet struct {
	*testbed
	size  int
	costs costs
}

type greeter struct{}

func (greeter) Greet() string { return "hello" }

func (f *fleet) startServer(host string) *groupServer {
	return f.serve(host, fleetGroup, greeter{}, naming.ServeOptions{Group: &naming.JoinOptions{}})
}

// startClient starts a client that keeps calling, because a proxy follows its group only while it is in use.
func (f *fleet) startClient(host string) {
	proxy := failover.New(fleetGroup, f.namesAt(host), failover.Options{
		Proxy: core.ProxyOptions{Dial: f.net.Start(host).Dial},
		// Connections grow with the group until it exceeds the subset, so both fleets must exceed it.
		Subset: smallFleet - 1,
	})
	f.background(func(ctx context.Context) {
		defer proxy.Close()
		for deadline.Sleep(ctx, 500*time.Millisecond) {
			if err := proxy.Call(ctx, "greet", nil); err != nil && ctx.Err() == nil {
				f.t.Errorf("%s: %v", host, err)
			}
		}
	})
}

// joinAndLeave makes the same number of changes in a group of any size.
func (f *fleet) joinAndLeave() {
	const changes = 6
	for i := range changes / 2 {
		s := f.startServer(fmt.Sprint("visitor-", i))
		time.Sleep(busyPeriod / changes)
		s.stop()
		time.Sleep(busyPeriod / changes)
	}
}

// writeOtherNames writes once for each server, since a larger fleet also writes more.  If a write costs
// anything for the programs that it does not concern, their counts grow with the fleet.
func (f *fleet) writeOtherNames() {
	uri := f.machines[0].process.Load().URI()
	turns := time.Tick(busyPeriod / time.Duration(f.size))
	for i := range f.size {
		f.must("register", f.admin.Register(f.t.Context(), fmt.Sprint("other.", i), uri, naming.RegisterOptions{}))
		<-turns
	}
}

// count records what the average program costs while run runs.
func (f *fleet) count(phase string, run func()) {
	record := func(what string, total int) { f.costs[phase+": "+what] = float64(total) / float64(f.size) }
	trafficBefore, wakeUpsBefore := f.traffic(), wakeUps()
	run()
	for route, after := range f.traffic() {
		before := trafficBefore[route]
		if after.Requests == before.Requests {
			f.t.Errorf("%s: no request from a %s was counted", phase, route)
		}
		record(route+": bytes", after.Bytes-before.Bytes)
		record(route+": requests", after.Requests-before.Requests)
		record(route+": new connections", after.Dials-before.Dials)
		record(route+": open connections", after.Open)
		record(route+": DNS lookups", after.Lookups-before.Lookups)
	}
	woken := wakeUps() - wakeUpsBefore
	if woken < f.size {
		f.t.Errorf("%s: counted %d wake-ups, although the poll of each client has ended", phase, woken)
	}
	record("wake-ups in the name server", woken)
}

// traffic returns the totals so far, by the roles of the host that dials and of the one that accepts.
func (f *fleet) traffic() map[string]simnet.Traffic {
	totals := map[string]simnet.Traffic{}
	for _, route := range []string{"client to node", "client to server", "server to node", "node to server"} {
		totals[route] = f.net.Traffic(func(p simnet.Path) bool { return f.role(p.From)+" to "+f.role(p.To) == route })
	}
	return totals
}

func (f *fleet) role(host string) string {
	if slices.ContainsFunc(f.machines, func(m *machine) bool { return m.ip == host }) {
		return "node"
	}
	role, _, _ := strings.Cut(host, "-")
	return role
}

// wakeUps returns how often a goroutine has resumed after waiting within a method of a name server.  At a
// rate of 1, the block profile is no sample, but has every such event of the process.
func wakeUps() int {
	var records []runtime.BlockProfileRecord
	n, complete := runtime.BlockProfile(nil)
	for !complete {
		records = make([]runtime.BlockProfileRecord, 2*n)
		n, complete = runtime.BlockProfile(records)
	}
	total := 0
	for _, r := range records[:n] {
		// Contention for a mutex depends on the machine's scheduler.
		isContention := hasFunction(r.Stack(), "Mutex).")
		if !isContention && hasFunction(r.Stack(), "/nameserver.(*Server).") {
			total += int(r.Count)
		}
	}
	return total
}

func hasFunction(stack []uintptr, partOfName string) bool {
	frames := runtime.CallersFrames(stack)
	for {
		frame, more := frames.Next()
		if strings.Contains(frame.Function, partOfName) {
			return true
		}
		if !more {
			return false
		}
	}
}

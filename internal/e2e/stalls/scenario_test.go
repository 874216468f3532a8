package stalls

import (
	"context"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"
)

// scale says how much a cell does.
type scale struct {
	largest int           // the last boundary of a sweep
	crowd   int           // short-lived clients, before the stall and again during it
	filling time.Duration // how long the stall waits for the buffers to fill, at most
	holding time.Duration // how long the stall lasts after that
}

var (
	quickScale = scale{largest: 64 << 10, crowd: 1, filling: 300 * time.Millisecond, holding: 200 * time.Millisecond}
	// Linux may end a connection whose receive window has been closed for 10 s.
	fullScale = scale{largest: 1 << 20, crowd: 8, filling: 5 * time.Second, holding: 13 * time.Second}
)

// scenario is the run of one cell.
type scenario struct {
	cell
	scale
	t       *testing.T
	random  generator // belongs to the test's goroutine
	servers []server  // the first one stalls
	connect func() client
	history history
}

func newScenario(t *testing.T, c cell, size scale, n *network, random generator) *scenario {
	s := &scenario{cell: c, scale: size, t: t, random: random}
	name := strings.ReplaceAll(c.String(), ",", ".")
	members := 1
	if c.method == hedged {
		members = 2
	}
	// Of two cells that differ only in TLS, one has async methods.  The seed says which.
	isAsync := c.hasTLS == (*seed%2 == 0)
	for range members {
		if c.server == goServer {
			s.servers = append(s.servers, startGoServer(t, n, c, name))
		} else {
			s.servers = append(s.servers, startPythonServer(t, n, name, isAsync))
		}
	}
	if c.client.isGo() {
		s.connect = goClients(t, n, c.client, name, s.servers)
	} else {
		s.connect = pythonClients(t, n, c.client, name)
	}
	return s
}

func (s *scenario) run() {
	filler, regular := s.connect(), s.connect()
	defer s.check()
	defer s.close(filler)
	defer s.close(regular)

	s.awaitService("the first client", filler)
	s.sweep("before the stall", regular)
	s.comeAndGo()

	s.stall(filler, regular)

	newcomer := s.connect()
	defer s.close(newcomer)
	s.awaitService("the client that filled the buffers", filler)
	s.awaitService("an old client", regular)
	s.awaitService("a new client", newcomer)
	s.sweep("after the stall", filler)
}

// awaitService waits until a client gets a reply.  A server may refuse calls while it catches up.
func (s *scenario) awaitService(who string, c client) {
	probe := s.random.patient(s.method, tiny)
	if s.method == oneway {
		probe.method = ordinary
	}
	var last result
	isServed := eventually(func() bool {
		last = s.history.call(c, probe)
		return last.outcome == accepted
	})
	if !isServed {
		s.t.Fatalf("%s is not served: %v", who, last)
	}
}

// sweep makes calls of all sizes, which must succeed.
func (s *scenario) sweep(when string, c client) {
	for _, next := range s.random.sweep(s.method, s.largest) {
		if s.method == hedged && s.client.isGoGroup() {
			// Go hedges only the slowest twentieth of the calls.
			for range 25 {
				s.history.call(c, s.random.patient(hedged, tiny))
			}
		}
		if r := s.history.call(c, next); r.outcome != accepted {
			s.t.Fatalf("%s, %v failed: %v", when, next, r)
		}
	}
}

// comeAndGo lets many clients connect, make a burst of small calls, and close at once.
func (s *scenario) comeAndGo() {
	clients, rounds, burst := s.crowd, 1, 5
	sendsFastest := s.client == goMultiplexed && s.method == oneway && !s.hasTLS
	if *full && sendsFastest {
		// These calls race with the end of their connection, which takes many tries to go wrong.
		clients, rounds, burst = 16, 200, 50
		busy, stop := context.WithCancel(s.t.Context())
		defer stop()
		go preempt(busy)
	}
	var crowd sync.WaitGroup
	for range clients {
		random := s.random.fork()
		crowd.Go(func() {
			for i := 0; i < rounds && !s.t.Failed(); i++ {
				s.burst(random, burst)
			}
		})
	}
	crowd.Wait()
	if s.t.Failed() {
		s.t.FailNow()
	}
}

// preempt keeps interrupting all goroutines at arbitrary points, as the garbage collector of a busy
// server does.
func preempt(ctx context.Context) {
	var stats runtime.MemStats
	for ctx.Err() == nil {
		runtime.ReadMemStats(&stats) // stops the world
		time.Sleep(100 * time.Microsecond)
	}
}

func (s *scenario) burst(random generator, calls int) {
	c := s.connect()
	defer s.close(c)
	for range calls {
		if r := s.history.call(c, random.patient(s.method, tiny)); r.outcome != accepted {
			s.t.Errorf("a short-lived client is not served: %v", r)
			return
		}
	}
}

// stall blocks the first server while clients call it, and returns when all their calls have ended.
func (s *scenario) stall(filler, regular client) {
	must(s.t, s.servers[0].stall())
	stalled, end := context.WithCancel(s.t.Context())
	var callers sync.WaitGroup
	defer callers.Wait()
	defer end()
	// repeat starts a step at even intervals, whether or not the earlier ones have ended.
	repeat := func(times int, step func(generator)) {
		random := s.random.fork()
		callers.Go(func() {
			for range times {
				own := random.fork()
				callers.Go(func() { step(own) })
				time.Sleep(s.holding / time.Duration(times))
			}
		})
	}
	repeat(4*s.crowd, func(g generator) { s.history.call(regular, g.impatient(s.method)) })
	repeat(4, func(g generator) { s.history.call(regular, g.patient(s.method, g.size())) })
	repeat(s.crowd, s.visit)

	random := s.random.fork()
	callers.Add(1)
	endsWithin(s.filling, func() {
		defer callers.Done()
		s.fill(stalled, filler, random)
	})
	time.Sleep(s.holding)
	must(s.t, s.servers[0].resume())
}

// fill sends more than the server and the sockets on the way can hold.  Its calls are small, so that
// it is a small write that finds the socket full.
func (s *scenario) fill(stalled context.Context, c client, random generator) {
	const size, total = 15_000, 24 << 20
	calls, timeout := total/size, 2*time.Millisecond
	switch {
	case s.method == oneway:
		timeout = time.Second
	case !s.isMultiplexed():
		// Each abandoned call takes its connection along, so these fill the server and no socket.
		calls, timeout = 120, 30*time.Millisecond
	}
	for i := 0; i < calls && stalled.Err() == nil; i++ {
		next := random.patient(s.method, size)
		next.timeout = timeout
		s.history.call(c, next)
	}
}

// visit is a client that comes and goes during the stall.  It mixes two kinds of calls.
func (s *scenario) visit(random generator) {
	c := s.connect()
	defer s.close(c)
	for _, m := range []method{s.method, s.method, ordinary}[:1+random.IntN(3)] {
		s.history.call(c, random.impatient(m))
	}
}

func (s *scenario) close(c client) {
	if err := c.close(); err != nil {
		s.t.Errorf("closing a client: %v", err)
	}
}

// check compares the clients' results with the servers' runs.
func (s *scenario) check() {
	var runs []run
	eventually(func() bool {
		runs = nil
		for _, server := range s.servers {
			own, err := server.runs()
			must(s.t, err)
			runs = append(runs, own...)
		}
		return s.history.isDelivered(runs)
	})
	s.history.check(s.t, runs)
}

package simulation

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

var allLiveness = flag.Bool("simulate.liveness", false, "run TestLiveness with every failure, and not only with quickFailures")

// quickFailures has one failure for each conclusion that a watcher can draw.
func quickFailures() []failure {
	names := []string{nxdomain, "SERVFAIL", dnsTimeout, "relay-closes", "relay-sends-garbage", silentRelay, alertOfRelay, "unknown-error"}
	errnos := []syscall.Errno{syscall.ECONNREFUSED, syscall.EHOSTUNREACH, syscall.EADDRNOTAVAIL}
	return slices.DeleteFunc(allFailures(), func(f failure) bool {
		return !slices.Contains(names, f.name) && !slices.Contains(errnos, f.errno)
	})
}

// cell is one combination that TestLiveness tries.
type cell struct {
	watcher   watcher
	situation string
	failure   failure
	hasTLS    bool
}

// The situations.  In the first two the peer is lost, and in the others it is healthy.
const (
	frozen     = "frozen"   // Its connections stay open.
	killed     = "killed"   // Its connections are reset.
	draining   = "draining" // Its port is closed, which the watcher sees as the failure.
	poolIsFull = "pool-is-full"
	nameIsGone = "name-is-gone"
	ownTrouble = "own-trouble"
)

func (c cell) String() string {
	name := strings.Join([]string{c.watcher.name, c.situation, c.failure.name}, ",")
	if c.hasTLS {
		name += ",mTLS"
	}
	return name
}

func (c cell) isOf(watchers ...string) bool { return slices.Contains(watchers, c.watcher.name) }

// exception is a group of cells in which a lost peer is kept on purpose.
type exception struct {
	covers func(cell) bool
	reason string
	status string // text that a problem in the status must have; empty if there is no problem
}

var exceptions = []exception{
	{
		covers: func(c cell) bool {
			return c.isOf("primary") && c.situation == frozen && c.failure.errno == syscall.ECONNREFUSED
		},
		reason: "A frozen server behind a firewall that rejects connections keeps its running calls",
		status: "first.test",
	},
	{
		covers: func(c cell) bool {
			return c.isOf("router") && c.situation == frozen && c.failure.errno == syscall.ECONNREFUSED
		},
		reason: "A frozen server behind a firewall that rejects connections keeps its running calls",
	},
	{
		covers: func(c cell) bool {
			return c.isOf("durable-callback") && c.situation == frozen && !c.failure.turnsAway()
		},
		reason: "A dead stock callback keeps its running call if its proxy leaves new connections open",
		status: "close its connection at the proxy",
	},
	{
		covers: func(c cell) bool { return c.isOf("callback") && c.situation == frozen && !c.failure.turnsAway() },
		reason: "A dead stock callback keeps its running call if its proxy leaves new connections open",
	},
	{
		covers: func(c cell) bool { return c.isOf("callback") && c.failure.name == silentRelay },
		reason: "A listener stays subscribed for as long as its port accepts connections",
	},
	{
		covers: func(c cell) bool { return c.isOf("callback") && c.failure.name == dnsTimeout },
		reason: "A subscriber also stays while the node cannot check it",
	},
	{
		covers: func(c cell) bool { return c.isOf("autoclean") && c.failure.isRelay() },
		reason: "A server is reachable while its port accepts connections",
	},
	{
		covers: func(c cell) bool { return c.isOf("autoclean") && c.failure.isUnresolved() },
		reason: "A name also stays while DNS neither resolves nor denies its host",
	},
	{
		covers: func(c cell) bool { return c.isOf("prober") && c.failure.isOwnLimit() },
		reason: "A node or a client that is out of files, memory or local ports declares nobody dead",
		status: "member_unchecked",
	},
	{
		covers: func(c cell) bool { return c.failure.isOwnLimit() },
		reason: "A node or a client that is out of files, memory or local ports declares nobody dead",
	},
	{
		covers: func(c cell) bool { return c.failure.name == alertOfRelay },
		reason: "A TLS alert counts as the server's answer",
	},
}

// TestLiveness crosses each watcher with each way in which a connection can fail.  A lost peer must be
// given up in time, and a healthy one never.
func TestLiveness(t *testing.T) {
	failures := quickFailures()
	if *allLiveness {
		failures = allFailures()
	}
	isNeeded := make([]bool, len(exceptions))
	skipped := false // by the flag -run
	for _, c := range cellsOf(failures) {
		hasRun := false
		inBubble(t, c.String(), func(t *testing.T, dir string) {
			hasRun = true
			s := startSite(t, dir, c.watcher.nodes, c.hasTLS)
			w := c.watcher.setUp(s)
			if w.paths == nil {
				w.paths = s.paths(s.first)
			}
			time.Sleep(2 * time.Second) // for the first probes, and for standbys to load the state
			if c.situation != frozen && c.situation != killed {
				s.checkHealthyPeer(c, w)
				return
			}
			if i := s.checkLostPeer(c, w); i >= 0 {
				isNeeded[i] = true
			}
		})
		skipped = skipped || !hasRun
	}
	if i := slices.Index(isNeeded, false); i >= 0 && !skipped {
		t.Errorf("exception %d is no longer needed: %s", i, exceptions[i].reason)
	}
}

func cellsOf(failures []failure) (cells []cell) {
	for _, w := range watchers {
		add := func(situation string, f failure, hasTLS bool) { cells = append(cells, cell{w, situation, f, hasTLS}) }
		waitsForCalls := w.name != "prober" && w.name != "autoclean"
		for _, hasTLS := range []bool{false, true} {
			add(poolIsFull, failure{name: "refusal"}, hasTLS)
			for _, f := range failures {
				isSameWithTLS := f.errno != 0 && f.errno != syscall.ECONNREFUSED && !f.isOwnLimit()
				if hasTLS && isSameWithTLS {
					continue
				}
				add(frozen, f, hasTLS)
				add(killed, f, hasTLS)
				switch {
				case f.isOwnTrouble():
					add(ownTrouble, f, hasTLS)
				case f.name == nxdomain && waitsForCalls:
					add(nameIsGone, f, hasTLS)
				case waitsForCalls:
					add(draining, f, hasTLS)
				}
			}
		}
	}
	return cells
}

// checkLostPeer returns the index of the exception that the cell has needed, or -1.
func (s *site) checkLostPeer(c cell, w watch) int {
	s.failNew(c.failure, w.paths)
	s.lose(w.paths, c.situation == killed)

	allowed := c.watcher.promised + time.Second
	if c.isOf("prober") && c.failure.name == dnsTimeout {
		allowed += 3 * time.Second // Each probe first waits a second for DNS.
	}
	if c.isOf("callback", "durable-callback") && c.situation == frozen {
		allowed += 35 * time.Second // The running call is given up first.
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), allowed)
	defer cancel()
	err := w.recovered(ctx)
	if err == nil {
		return -1
	}
	i := slices.IndexFunc(exceptions, func(e exception) bool { return e.covers(c) })
	if i < 0 {
		s.t.Fatalf("the lost peer was not given up within %v: %v", allowed, err)
	}
	if want := exceptions[i].status; want != "" {
		time.Sleep(70 * time.Second)
		if got := s.problems(); !strings.Contains(got, want) {
			s.t.Errorf("no problem in the status has %q:\n%s", want, got)
		}
	}
	return i
}

// lose stops all traffic on some paths, until repair is called.
func (s *site) lose(paths []simnet.Path, resets bool) {
	s.heal = s.net.Cut(bothWays(paths)...)
	if resets {
		s.net.Reset(paths...)
	}
}

func (s *site) repair() {
	s.failures.Clear()
	if s.heal != nil {
		s.heal()
	}
}

func (s *site) checkHealthyPeer(c cell, w watch) {
	ctx, cancel := context.WithTimeout(s.t.Context(), 80*time.Second)
	defer cancel()
	ended := make(chan error, 1)
	if w.longCall != nil {
		go func() { ended <- w.longCall(ctx) }()
		time.Sleep(100 * time.Millisecond)
	}

	switch c.situation {
	case poolIsFull:
		s.fillPool(s.first)
	case draining:
		for _, p := range s.peers() {
			if slices.ContainsFunc(w.paths, func(path simnet.Path) bool { return path.To == p.ip }) {
				s.running.Go(func() { p.daemon.Shutdown(ctx) })
			}
		}
		s.failNew(c.failure, w.paths)
	default:
		s.failNew(c.failure, w.paths)
	}

	if w.longCall == nil {
		time.Sleep(time.Minute)
	} else {
		s.must("the long call", <-ended)
		if runs := s.first.longCalls.Load() + s.second.longCalls.Load(); runs != 1+w.extraRuns {
			s.t.Errorf("the long call has run %d times, want %d", runs, 1+w.extraRuns)
		}
	}
	mayBeGivenUp := c.situation == draining || (c.situation == nameIsGone && c.isOf("callback"))
	if w.intact != nil && !mayBeGivenUp {
		s.must("a healthy peer is given up", w.intact(ctx))
	}
}

// TestLivenessWithoutAddress has DNS fail for a member that has never answered this leader.
func TestLivenessWithoutAddress(t *testing.T) {
	for _, f := range dnsFailures() {
		inBubble(t, "new-member,"+f.name, func(t *testing.T, dir string) {
			s := startSite(t, dir, 1, false)
			s.failNew(f, s.paths(s.first))
			watchActiveMember(s)
			time.Sleep(5 * time.Second)
			s.must("a new member whose name fails", s.expectActive(t.Context(), s.second))
		})
		if f.name == nxdomain {
			continue
		}
		inBubble(t, "inherited-member,"+f.name, func(t *testing.T, dir string) {
			s := startSite(t, dir, 3, false)
			for _, p := range s.peers() {
				s.join(p, naming.JoinOptions{Primary: true})
			}
			time.Sleep(2 * time.Second)
			s.failNew(f, s.paths(s.first))
			s.leader().kill()()
			time.Sleep(time.Minute)
			s.must("an inherited member whose name fails", s.expectActive(t.Context(), s.first))
			if got := s.problems(); !strings.Contains(got, "member_unchecked") || !strings.Contains(got, s.first.name) {
				t.Errorf("the status does not say that the member cannot be checked:\n%s", got)
			}
			s.repair()
			time.Sleep(10 * time.Second)
			if got := s.problems(); got != "" {
				t.Errorf("DNS works again, and the status has problems:\n%s", got)
			}
		})
	}
}

// TestLivenessOfBusyMembers has members that accept no connection during a call, like single-threaded
// servers.  A follower may reach them between two calls, which does not make it the better leader.
func TestLivenessOfBusyMembers(t *testing.T) {
	inBubble(t, "busy", func(t *testing.T, dir string) {
		s := startSite(t, dir, 3, false)
		w := watchFromLeader(conductor.ModeActive)(s)
		time.Sleep(2 * time.Second)
		s.isSingleThreaded.Store(true)
		for seed := range uint64(2) { // With two callers, the members have no pause.
			object, d := s.atNode(s.machines[0], watchedObject), newDice(seed)
			s.background(func(ctx context.Context) {
				for ctx.Err() == nil {
					object.Call(ctx, "work", nil, 6+d.IntN(8))
				}
			})
		}
		for range 300 {
			time.Sleep(time.Second)
			s.must("the members are only busy", w.intact(t.Context()))
		}
	})
}

// TestLivenessOfCallThatHoldsTheGIL has a member that accepts connections only in the short gaps of one
// long call.  A follower may happen to try in a gap, which does not make it the better leader.
func TestLivenessOfCallThatHoldsTheGIL(t *testing.T) {
	for seconds := 5; seconds <= 10; seconds++ {
		inBubble(t, fmt.Sprint("steps-of-", seconds, "s"), func(t *testing.T, dir string) {
			s := startSite(t, dir, 3, false)
			w := watchFromLeader(conductor.ModeActive)(s)
			time.Sleep(2 * time.Second)
			go s.atNode(s.machines[0], watchedObject).Call(t.Context(), "work", nil, 150)
			time.Sleep(100 * time.Millisecond)
			s.isSingleThreaded.Store(true)
			step := time.Duration(seconds) * time.Second
			for range 12 {
				for _, p := range s.peers() {
					p.busyUntil.Store(time.Now().Add(step).UnixNano())
				}
				time.Sleep(step + 300*time.Millisecond)
				s.must("the members are only busy", w.intact(t.Context()))
			}
		})
	}
}

// TestLivenessOfReusedAddress has another server answer at the address of a dead member, whose name fails.
func TestLivenessOfReusedAddress(t *testing.T) {
	inBubble(t, "reused", func(t *testing.T, dir string) {
		s := startSite(t, dir, 1, false)
		watchActiveMember(s)
		time.Sleep(2 * time.Second)
		s.first.daemon.Close()
		s.failNew(dnsFailures()[1], s.paths(s.first))
		time.Sleep(2 * time.Second)
		s.startPeer(&peer{name: "third.test", ip: s.first.ip})
		time.Sleep(time.Minute)
		group, err := s.admin.Group(t.Context(), watchedObject)
		s.must("group", err)
		for _, m := range group.Members {
			if m.URI == s.first.uri && m.Alive {
				t.Error("the dead member counts as alive again")
			}
		}
	})
}

// TestLivenessOfUncheckedCallback has DNS fail for a listener that the node has never reached.
func TestLivenessOfUncheckedCallback(t *testing.T) {
	for outage, isKept := range map[time.Duration]bool{50 * time.Minute: true, 62 * time.Minute: false} {
		inBubble(t, outage.String(), func(t *testing.T, dir string) {
			s := startSite(t, dir, 1, false)
			s.failNew(dnsFailures()[1], s.paths(s.first))
			service := s.atNode(s.machines[0], events.ObjectID)
			s.must("subscribe", service.Call(t.Context(), "subscribe", nil, "news", s.first.uri))
			s.must("publish", service.Call(t.Context(), "publish", nil, "news", 0))
			time.Sleep(outage)
			s.failNew(failure{connect: failWith(syscall.ECONNREFUSED)}, s.paths(s.first))
			time.Sleep(5 * time.Second) // The outage must not have used up the usual grace period.
			s.repair()
			time.Sleep(10 * time.Second)
			if hasArrived := s.first.events.Load() > 0; hasArrived != isKept {
				t.Errorf("the event has arrived: %v, want %v", hasArrived, isKept)
			}
		})
	}
}

// TestLivenessOfSlowCallback has a job run for much longer than the node probes its healthy worker.
func TestLivenessOfSlowCallback(t *testing.T) {
	troubles := map[string]func(*site){
		poolIsFull: func(s *site) { s.fillPool(s.first) },
		draining:   func(s *site) { s.running.Go(func() { s.first.daemon.Shutdown(s.t.Context()) }) },
		"refusals-with-pauses": func(s *site) {
			for range 3 {
				s.failNew(failure{connect: failWith(syscall.ECONNREFUSED)}, s.paths(s.first))
				time.Sleep(25 * time.Second)
				s.repair()
				time.Sleep(6 * time.Second)
			}
		},
	}
	for _, f := range quickFailures() {
		if !f.turnsAway() {
			troubles[f.name] = func(s *site) { s.failNew(f, s.paths(s.first)) }
		}
	}
	for name, trouble := range troubles {
		inBubble(t, name, func(t *testing.T, dir string) {
			s := startSite(t, dir, 1, false)
			service := s.atNode(s.machines[0], events.ObjectID)
			s.must("create topic", service.Call(t.Context(), "create_topic", nil, "jobs"))
			s.must("subscribe", service.Call(t.Context(), "subscribe_durable", nil, "jobs", "workers", s.first.uri))
			s.must("publish", service.Call(t.Context(), "publish", nil, "jobs", 100))
			for s.first.longCalls.Load() == 0 {
				time.Sleep(time.Second)
			}
			s.must("subscribe", service.Call(t.Context(), "subscribe_durable", nil, "jobs", "workers", s.second.uri))
			trouble(s)
			time.Sleep(2 * time.Minute)
			if first, second := s.first.longCalls.Load(), s.second.longCalls.Load(); first != 1 || second != 0 {
				t.Errorf("the job has run %d times at its worker and %d times at the other, want once", first, second)
			}
		})
	}
}

// TestLivenessAfterDrainNotice has a peer freeze while it drains behind a proxy.
func TestLivenessAfterDrainNotice(t *testing.T) {
	const drainTimeout = 20 * time.Second
	for _, w := range watchers {
		if w.name != "primary" && w.name != "router" {
			continue
		}
		inBubble(t, w.name, func(t *testing.T, dir string) {
			s := startSite(t, dir, 1, false)
			watch := w.setUp(s)
			time.Sleep(2 * time.Second)
			ended := make(chan error, 1)
			go func() { ended <- watch.longCall(t.Context()) }()
			time.Sleep(100 * time.Millisecond)
			s.running.Go(func() { s.first.daemon.Shutdown(t.Context()) })
			s.failNew(relayFailures()[0], s.paths(s.first))
			time.Sleep(2 * time.Second)
			s.lose(s.paths(s.first), false)

			hasMovedOn := func() bool { return len(ended) > 0 || s.second.longCalls.Load() > 0 }
			if time.Sleep(drainTimeout - time.Second); hasMovedOn() {
				t.Error("the peer was given up before the drain timeout")
			}
			if time.Sleep(w.promised + 2*time.Second); !hasMovedOn() {
				t.Error("the peer was not given up after the drain timeout")
			}
		})
	}
}

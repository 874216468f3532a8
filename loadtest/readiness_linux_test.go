package loadtest

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// hangingRestart is a testbed with two copies of a program.  The first was killed, and hangs at its restart.
type hangingRestart struct {
	testbedInjector
	healed  chan error // gets the result of healing the kill
	release func()     // lets the copy start
}

func newHangingRestart(t *testing.T, name string) hangingRestart {
	u := newUserPrograms(t)
	lock := filepath.Join(u.dir, "lock")
	_, command, _ := strings.Cut(u.command(name), "=")
	w := testbedOf(t, config(t, func(s *Settings) {
		s.Call, s.Spawn = "PYRONAME:shop pid", "nodes=1,"+name+"=2"
		s.Commands = []string{fmt.Sprintf("%s=while [ -e %s{copy} ]; do sleep 0.1; done; %s", name, lock, command)}
	}))
	if err := os.WriteFile(lock+"1", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	h := hangingRestart{testbed: w, healed: make(chan error, 1)}
	h.release = func() { os.Remove(lock + "1") }
	heal := h.inject(t, fault.Kill, name+"1")
	go func() { h.healed <- heal(t.Context()) }()
	for w.isDown(name + "1") {
		time.Sleep(time.Millisecond)
	}
	return h
}

func (h hangingRestart) inject(t *testing.T, kind fault.Kind, name string) (heal func(context.Context) error) {
	t.Helper()
	heal, err := h.Inject(t.Context(), fault.Spec{Kind: kind, Duration: time.Second}, name)
	if err != nil {
		t.Fatal(err)
	}
	return heal
}

// restartWorker returns when a new process of a copy has joined its consumer group.
func (h hangingRestart) restartWorker(t *testing.T, c *programCopy) {
	t.Helper()
	h.inject(t, fault.Kill, c.name)
	if err := h.launch(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	h.mark(h.down, c.name, false)
	for began := time.Now(); !c.hasWorker(h.workers(t.Context(), c.program.name)); time.Sleep(readyPoll) {
		if time.Since(began) > time.Minute {
			t.Fatalf("%s has not joined", c.name)
		}
	}
}

// awaitHealed lets the copy start, and waits until it is ready.
func (h hangingRestart) awaitHealed(t *testing.T) {
	t.Helper()
	h.release()
	if err := <-h.healed; err != nil {
		t.Error(err)
	}
}

// A pause may hit between the test whether a copy runs and the check whether it serves.
func TestPauseDoesNotMakeAHangingCopyReady(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, name := range []string{"shop", "worker"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHangingRestart(t, name)
			hanging, other := h.copies[0], h.copies[1]
			if name == "worker" { // only a worker that has joined later can pass for the hanging copy's
				h.restartWorker(t, other)
			}
			for _, paused := range [][]*programCopy{{hanging, other}, {other}, {hanging}} {
				for _, c := range paused {
					h.mark(h.paused, c.name, true) // the signal follows the mark, so the process still answers
				}
				if _, err := h.checkCopies(t.Context(), hanging.program, []*programCopy{hanging}, nil); err == nil {
					t.Errorf("%s counts as ready while %v are being paused", hanging.name, namesOf(paused))
				}
				for _, c := range paused {
					h.mark(h.paused, c.name, false)
				}
			}
			h.awaitHealed(t)
		})
	}
}

// A kill may hit between the probe of a server and the search for the process that owns its port.
func TestKilledServerDoesNotMakeAHangingCopyReady(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	h := newHangingRestart(t, "shop")
	service, err := h.service(t.Context(), "shop")
	if err != nil {
		t.Fatal(err)
	}
	servers := h.answering(t.Context(), service.members, nil)
	restart := h.inject(t, fault.Kill, "shop2")
	if idle := h.copiesWithoutLiveServer(t.Context(), h.copies[:1], servers, nil); len(idle) != 1 {
		t.Errorf("shop1 counts as ready, with the servers %v", servers)
	}
	h.awaitHealed(t)
	if err := restart(t.Context()); err != nil {
		t.Error(err)
	}
}

// The other copy has two subscriptions, both of which are newer than the start of the hanging one.
func TestWorkersOfAnotherCopyDoNotMakeAHangingCopyReady(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	h := newHangingRestart(t, "worker")
	hanging, other := h.copies[0], h.copies[1]
	h.restartWorker(t, other)
	if _, err := h.checkCopies(t.Context(), hanging.program, []*programCopy{hanging}, nil); err == nil {
		t.Errorf("%s counts as ready", hanging.name)
	}
	h.awaitHealed(t)
}

func TestWorkersWithoutAKnownProcessAreCounted(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, name := range []string{"stock", "boxed"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHangingRestart(t, name)
			hanging := h.copies[0]
			if _, err := h.checkCopies(t.Context(), hanging.program, []*programCopy{hanging}, nil); err == nil {
				t.Errorf("%s counts as ready", hanging.name)
			}
			h.awaitHealed(t)
		})
	}
}

func TestRestartedWorkerIsReadyWhileANewerOneIsPaused(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	h := newHangingRestart(t, "worker")
	newer := h.copies[1]
	h.inject(t, fault.Kill, newer.name)
	if err := h.launch(t.Context(), newer); err != nil {
		t.Fatal(err)
	}
	h.mark(h.down, newer.name, false)
	h.inject(t, fault.Pause, newer.name) // before it has joined
	h.release()
	select {
	case err := <-h.healed:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(readyTimeout):
		t.Error("the restarted worker does not count as ready")
	}
}

func TestRandomTargetIsReadyIfAnyIs(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	h := newHangingRestart(t, "shop")
	expect := func(want string, targets ...string) {
		t.Helper()
		for _, target := range targets {
			chosen := map[string]bool{}
			for seed := range uint64(20) {
				names, err := h.Resolve(t.Context(), fault.Spec{Kind: fault.Kill, Target: target}, rand.New(rand.NewPCG(seed, 1)))
				if err != nil {
					t.Fatal(err)
				}
				chosen[strings.Join(names, "+")] = true
			}
			if got := strings.Join(slices.Sorted(maps.Keys(chosen)), " "); got != want {
				t.Errorf("%s chooses among %q, want %q", target, got, want)
			}
		}
	}
	expect("shop2", "shop", "replica")
	expect("shop1", "shop1")
	expect("shop1+shop2", "replicas")

	resume := h.inject(t, fault.Pause, "shop2")
	expect("shop1", "shop", "replica")
	if err := resume(t.Context()); err != nil {
		t.Fatal(err)
	}
	h.awaitHealed(t)
	expect("shop1 shop2", "shop", "replica")
}

func TestReadyTimeoutLimitsTheStart(t *testing.T) {
	t.Parallel()
	s, err := scenarioOf(t, "call: PYRONAME:shop pid\nspawn: nodes=1,shop=1\ncommand: shop=sleep 600\nready-timeout: 300ms\n")
	if err != nil {
		t.Fatal(err)
	}
	_, err = Run(t.Context(), config(t, func(defaults *Settings) { *defaults = s }), &notes{t: t})
	if err == nil || !strings.Contains(err.Error(), "shop is not ready after 300ms (--ready-timeout)") {
		t.Errorf("got %v", err)
	}
}

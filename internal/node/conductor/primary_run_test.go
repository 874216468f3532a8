package conductor

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

const slowCommit = 20 * time.Millisecond

// withSlowCommits runs an engine that knows how long its commits and its calls take.  The total is 0.
func withSlowCommits(t *testing.T, savingTime time.Duration, f func(e *loneEngine)) {
	withTills(t, "p q", func(w *tills) {
		e := startEngine(w, 1)
		defer e.stop()
		w.appendTime.Store(int64(slowCommit))
		for _, member := range w.byURI {
			member.savingTime.Store(int64(savingTime))
		}
		for range 3 {
			e.want(e.message("add", 0), 0)
		}
		time.Sleep(10 * time.Second) // The standby is refreshed, which writes to the log.
		f(e)
	})
}

// trickle begins a call of add(1) every 100 µs, and returns when each was answered, and how many have succeeded.
func (e *loneEngine) trickle(calls int) (answered []time.Duration, succeeded int64) {
	var mu sync.Mutex
	var callers sync.WaitGroup
	began := time.Now()
	for range calls {
		c := e.message("add", 1)
		callers.Go(func() {
			_, err := e.result(c)
			mu.Lock()
			defer mu.Unlock()
			answered = append(answered, time.Since(began))
			if err == nil {
				succeeded++
			}
		})
		time.Sleep(100 * time.Microsecond)
	}
	callers.Wait()
	return answered, succeeded
}

func TestCallsDuringCommitShareTheNext(t *testing.T) {
	for name, c := range map[string]struct {
		calls, commits int
	}{
		"a few calls":       {calls: 10, commits: 2},
		"a full batch":      {calls: 1 + maxBatchCalls, commits: 2},
		"more than a batch": {calls: 2 + maxBatchCalls, commits: 3},
	} {
		t.Run(name, func(t *testing.T) {
			withSlowCommits(t, 0, func(e *loneEngine) {
				answered, _ := e.trickle(c.calls)
				if commits := slices.Compact(answered); len(commits) != c.commits {
					t.Errorf("calls were answered after %v, want %d commits", commits, c.commits)
				}
				e.want(e.message("total"), int64(c.calls))
			})
		})
	}
}

func TestLargeStateIsSavedDuringCommit(t *testing.T) {
	withSlowCommits(t, slowCommit, func(e *loneEngine) {
		// A server in Go sends the replies of a batch together, so only an open batch shows how long saving takes.
		e.primary.mu.Lock()
		e.pace.saving = filtered{slowCommit, slowCommit}
		e.primary.mu.Unlock()
		answered, _ := e.trickle(2)
		if gap := answered[1] - answered[0]; gap != slowCommit {
			t.Errorf("the second commit has ended %v after the first, want %v", gap, slowCommit)
		}
	})
}

// Whatever happens while a batch is open, each call that succeeds counts once.
func TestFaultsOfOpenBatch(t *testing.T) {
	for name, c := range map[string]struct {
		during    func(e *loneEngine)
		commit    fsm.Code
		succeeded int64
	}{
		"the commit fails": {func(*loneEngine) {}, fsm.DiskFull, 9},
		"the commit hangs": {func(*loneEngine) { time.Sleep(3 * time.Second) }, fsm.OK, 10},
		"the primary dies": {func(e *loneEngine) {
			members := e.primary.status().Members
			i := slices.IndexFunc(members, func(m MemberStatus) bool { return m.Primary })
			e.byURI[members[i].URI].daemon.Close()
		}, fsm.OK, 10},
	} {
		t.Run(name, func(t *testing.T) {
			withSlowCommits(t, 0, func(e *loneEngine) {
				e.faults.next.Store(new(func(apply func()) (fsm.Result, error) {
					time.Sleep(550 * time.Microsecond) // Half of the calls have run.
					c.during(e)
					if c.commit == fsm.OK {
						apply()
					}
					return fsm.Result{Code: c.commit}, nil
				}))
				if _, succeeded := e.trickle(10); succeeded != c.succeeded {
					t.Errorf("%d calls have succeeded, want %d", succeeded, c.succeeded)
				}
				e.want(e.message("total"), c.succeeded)
			})
		})
	}
}

func TestLateCallCannotUseRevokedGrant(t *testing.T) {
	withEachOffice(t, func(w *office) {
		w.intercept.Store(new(func(_ fsm.Command, apply func() (fsm.Result, error)) (fsm.Result, error) {
			time.Sleep(slowCommit)
			return apply()
		}))
		for range 3 {
			w.order("orders", 1, 0)
		}
		time.Sleep(10 * time.Second)

		// The first call is being committed when the second one begins a batch.
		var earlier sync.WaitGroup
		defer earlier.Wait()
		for range 2 {
			client := w.proxy("a", "desk")
			earlier.Go(func() { w.check(client.Call(w.Context(), "order", nil, "orders", 0, 0)) })
			time.Sleep(slowCommit / 4)
		}
		w.guard.refused.Store("publish:orders", true)
		w.expectError(w.client, "PermissionError", "order", "orders", 1, 0)
	})
}

package replica

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

func TestPrimaryFinishesItsCallsAtEachLossOfRole(t *testing.T) {
	t.Parallel()
	for _, stops := range []bool{false, true} {
		for _, saveEvery := range []time.Duration{0, time.Hour} {
			synctest.Test(t, func(t *testing.T) {
				p := newPair(t, saveEvery)
				var calls, retiring sync.WaitGroup
				defer retiring.Wait()
				for range 2 {
					calls.Go(func() { p.a.deposit(t, "slow", 4000) })
				}
				time.Sleep(time.Second)
				if stops {
					retiring.Go(func() { p.a.retire(t.Context(), calls.Wait) })
				}
				p.chosen.Store("b")
				began := time.Now()
				if got, calls := p.b.accounts(t); got["slow"] != 8000 || calls != 2 {
					t.Errorf("got %v after %d calls", got, calls)
				}
				if took := time.Since(began); took > 7*time.Second+drainHeartbeat {
					t.Errorf("the successor has waited for %v, although the calls took 7 s", took)
				}
			})
		}
	}
}

// The clients of a standby may not have heard of the change, or may never do so.
func TestStandbyLosesNoOnewayCalls(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, 0)
		var calls sync.WaitGroup
		for range 200 {
			calls.Go(func() { p.a.deposit(t, "slow", 10) })
			calls.Go(func() {
				if err := p.b.post(t.Context(), "deposit", "slow", 10); err != nil {
					t.Error(err)
				}
			})
			time.Sleep(30 * time.Millisecond)
		}
		calls.Wait()
		if got, calls := p.a.accounts(t); got["slow"] != 4000 || calls != 400 {
			t.Errorf("got %v after %d calls", got, calls)
		}
	})
}

func TestBacklogOutlastsHandover(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, 0)
		var calls sync.WaitGroup
		for range 40 {
			calls.Go(func() { p.a.post(t.Context(), "deposit", "slow", 1000) })
		}
		time.Sleep(time.Second)
		p.chosen.Store("b")
		if _, calls := p.b.accounts(t); calls == 40 {
			t.Error("the successor has waited beyond the timeout")
		}
		calls.Wait()
		if got, calls := p.b.accounts(t); got["slow"] != 40_000 || calls != 40 {
			t.Errorf("got %v after %d calls", got, calls)
		}
	})
}

// The former primary has lost its database, say.  Its backlog must not keep the object from serving.
func TestSlowBacklogYieldsToSuccessor(t *testing.T) {
	t.Parallel()
	for _, millis := range []int{2000, 60_000} {
		synctest.Test(t, func(t *testing.T) {
			p := newPair(t, 0)
			for range 100 {
				go p.a.post(t.Context(), "deposit", "slow", millis)
			}
			time.Sleep(time.Second)
			p.chosen.Store("b")
			p.b.deposit(t, "joe", 1)
			for range 50 {
				time.Sleep(time.Second)
				if _, err := p.b.call(within(t, 3*time.Second), "deposit", "joe", 1); err != nil {
					t.Fatalf("beside calls of %d ms: %v", millis, err)
				}
				time.Sleep(time.Second)
			}
		})
	}
}

func TestHandoverWaitsForSlowSave(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, time.Hour)
		p.a.deposit(t, "joe", 10)
		p.a.bank.onSnapshot = func() { time.Sleep(2 * leaveTimeout) }
		p.chosen.Store("b")
		p.b.wantBalance(t, 10)
	})
}

// Each call gives up before the holder's silence is long enough.
func TestHolderThatHangsOrHasDiedIsReplaced(t *testing.T) {
	t.Parallel()
	for _, hangs := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			p := newPair(t, 0)
			p.a.deposit(t, "joe", 10)
			if hangs {
				go p.a.call(t.Context(), "deposit", "slow", 600_000)
			} else {
				p.a.stop()
			}
			time.Sleep(time.Second)
			if err := p.b.post(t.Context(), "deposit", "joe", 1); !errors.Is(err, errStandby) {
				t.Errorf("a replica that is not chosen: got %v, want that it fences nobody", err)
			}
			p.chosen.Store("b")
			eventually := within(t, 20*time.Second)
			for {
				got, err := p.b.call(within(t, 200*time.Millisecond), "balance", "joe")
				if got == 10 {
					break
				}
				if eventually.Err() != nil {
					t.Fatalf("got %v, %v", got, err)
				}
			}
		})
	}
}

func TestStoppingPrimaryWithHungReadIsReplaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, 0)
		p.a.deposit(t, "joe", 10)
		var calls, retiring sync.WaitGroup
		defer retiring.Wait()
		hang := make(chan struct{})
		defer close(hang)
		calls.Go(func() {
			p.a.read(t.Context(), "balance", func() (any, error) {
				<-hang
				return nil, nil
			})
		})
		time.Sleep(time.Second)
		retiring.Go(func() { p.a.retire(t.Context(), calls.Wait) })
		p.chosen.Store("b")
		if got, err := p.b.call(within(t, time.Minute), "balance", "joe"); got != 10 {
			t.Errorf("got %v, %v, want that the successor answers", got, err)
		}
	})
}

func TestHolderTimeout(t *testing.T) {
	t.Parallel()
	own := naming.MemberHealth{URI: "own", Alive: true}
	alive := naming.MemberHealth{URI: "alive", Alive: true}
	dead := naming.MemberHealth{URI: "dead", Reason: "connection refused"}
	drained := naming.MemberHealth{URI: "drained", Reason: "drained by an operator"}
	unready := naming.MemberHealth{URI: "unready", Reason: "unready: no database"}
	all := []naming.MemberHealth{own, alive, dead, drained, unready}
	for holder, want := range map[string]time.Duration{
		"own": 0, "dead": 0, "gone": unlistedTimeout, "alive": drainHeartbeatTimeout, "drained": drainHeartbeatTimeout, "unready": drainHeartbeatTimeout, "": drainHeartbeatTimeout,
	} {
		if got := holderTimeout(all, "own", holder); got != want {
			t.Errorf("holder %q: got %v, want %v", holder, got, want)
		}
	}
	if got := holderTimeout(all[:3], "own", ""); got != 0 {
		t.Errorf("unknown holder after a crash: got %v, want no wait", got)
	}
}

type incompatible struct{ bank }

func (*incompatible) Restore([]byte) error { return errors.New("unknown layout") }

func TestStandbyThatCannotRestoreDoesNotJoin(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, 0)
		p.a.deposit(t, "joe", 10)
		e := newPrimary(newState(&incompatible{}, nil, p.config(nil).logger), p.config(p.log))
		wait := e.start(t.Context())
		t.Cleanup(func() { wait() })
		if err := e.join(t.Context()); err == nil || !strings.Contains(err.Error(), "unknown layout") {
			t.Errorf("got %v", err)
		}
	})
}

func TestStandbyThatCannotTakeOverStops(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, 0)
		p.b.engine.(*primary).state.object = &incompatible{}
		p.a.deposit(t, "joe", 10)
		p.chosen.Store("b")
		if _, err := p.b.call(t.Context(), "balance", "joe"); err != errStopping {
			t.Errorf("got %v, want that the caller fails over", err)
		}
		time.Sleep(time.Second)
		if err := p.b.stop(); !strings.Contains(err.Error(), "unknown layout") {
			t.Errorf("ended with %v", err)
		}
	})
}

func TestCallThatIsCutOffFailsOver(t *testing.T) {
	t.Parallel()
	inBothModes(t, func(t *testing.T, sites []*site) {
		ctx, cancel := context.WithCancelCause(t.Context())
		time.AfterFunc(time.Second, func() { cancel(core.ErrClosed) })
		if _, err := sites[0].call(ctx, "deposit", "slow", 5000); err != errStopping {
			t.Errorf("got %v, which looks like an exception of the method", err)
		}
	})
}

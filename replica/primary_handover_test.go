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
)

func TestSuccessorWaitsForDrain(t *testing.T) {
	t.Parallel()
	for _, crashes := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			p := newPair(t, 0)
			var calls sync.WaitGroup
			defer calls.Wait()
			for range 2 {
				calls.Go(func() { p.a.deposit(t, "slow", 4000) })
			}
			time.Sleep(time.Second)
			life, crash := context.WithCancel(t.Context())
			defer crash()
			done := p.a.drain(life)
			p.chosen = "b"
			go func() {
				if calls.Wait(); crashes {
					crash()
				}
				done()
			}()
			if got, calls := p.b.accounts(t); got["slow"] != 8000 || calls != 2 {
				t.Errorf("got %v after %d calls", got, calls)
			}
		})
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
		p.chosen = "b"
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

package replica

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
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

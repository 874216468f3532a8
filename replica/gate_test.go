package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
)

// inBothModes runs a test with the replicas that take calls.
func inBothModes(t *testing.T, test func(t *testing.T, sites []*site)) {
	t.Run("active", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			w := newTestbed(t)
			test(t, []*site{w.start(&bank{}), w.start(&bank{}), w.start(&bank{})})
		})
	})
	t.Run("primary", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { test(t, []*site{newPair(t, 0).a}) })
	})
}

func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func (s *site) deposit(t *testing.T, account string, amount int) {
	t.Helper()
	if _, err := s.call(t.Context(), "deposit", account, amount); err != nil {
		t.Errorf("deposit to %s: %v", account, err)
	}
}

func TestOverloadIsShed(t *testing.T) {
	t.Parallel()
	const capacity = 300 // calls in the time of the test
	for _, ms := range []int{20, 50, 500} {
		for _, offered := range []int{capacity * 3 / 2, capacity * 10} {
			t.Run(fmt.Sprint(offered, " calls of ", ms, " ms"), func(t *testing.T) {
				inBothModes(t, func(t *testing.T, sites []*site) {
					var answered, unknown atomic.Int64
					var calls sync.WaitGroup
					var numbers failover.Numbers
					for i := range offered {
						time.Sleep(time.Duration(ms) * time.Millisecond * capacity / time.Duration(offered))
						calls.Go(func() {
							n, end := numbers.Next()
							defer end()
							if _, err := sites[i%len(sites)].numbered(within(t, 2500*time.Millisecond), n, "deposit", "slow", ms); err == nil {
								answered.Add(1)
							} else if err != errOverloaded {
								unknown.Add(1)
							}
						})
					}
					calls.Wait()
					if _, ran := sites[0].accounts(t); answered.Load() < capacity*9/10 || unknown.Load() > capacity/20 || int64(ran) > answered.Load()+unknown.Load() {
						t.Errorf("%d answered, %d unknown, %d ran", answered.Load(), unknown.Load(), ran)
					}
				})
			})
		}
	}
}

func TestRetryIsNotShed(t *testing.T) {
	t.Parallel()
	inBothModes(t, func(t *testing.T, sites []*site) {
		var numbers failover.Numbers
		var calls sync.WaitGroup
		defer calls.Wait()
		first, other := sites[0], sites[len(sites)-1]
		done, _ := numbers.Next()
		running, _ := numbers.Next()
		fresh, _ := numbers.Next()
		first.numbered(t.Context(), done, "deposit", "slow", 1000)
		calls.Go(func() { first.numbered(t.Context(), running, "deposit", "slow", 10_000) })
		time.Sleep(time.Second)
		calls.Go(func() { other.deposit(t, "slow", 1000) })
		time.Sleep(time.Second)
		for n, want := range map[failover.Number]bool{done: false, running: false, fresh: true} {
			if _, err := other.numbered(within(t, time.Second), n, "deposit", "slow", 1000); (err == errOverloaded) != want {
				t.Errorf("call %d: %v", n.Sequence, err)
			}
		}
	})
}

func TestBadCallFailsAlone(t *testing.T) {
	t.Parallel()
	inBothModes(t, func(t *testing.T, sites []*site) {
		s := sites[0]
		s.deposit(t, "good", 1)
		bad := []string{"exit", "panic", "lost"}
		if len(sites) == 1 {
			bad = append(bad, "unsavable")
		}
		var calls sync.WaitGroup
		calls.Go(func() { s.deposit(t, "slow", 10) }) // the others form a batch meanwhile
		synctest.Wait()
		for _, account := range bad {
			calls.Go(func() { s.deposit(t, "good", 1) })
			calls.Go(func() {
				if _, err := s.call(t.Context(), "deposit", account, 1); err == nil || errors.Is(err, python.CommunicationError) {
					t.Errorf("%s: got %v, want an error that is not retried", account, err)
				}
			})
		}
		calls.Wait()
		if got, _ := s.accounts(t); !maps.Equal(got, map[string]int{"good": 1 + len(bad), "slow": 10}) {
			t.Errorf("got %v", got)
		}
	})
}

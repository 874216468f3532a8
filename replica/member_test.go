package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

func TestReplicasRunTheSameCalls(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed(t)
		a, b := w.start(&bank{}), w.start(&bank{})
		for i, s := range []*site{a, b, a} {
			got, err := s.call(t.Context(), "deposit", "irmen", 10)
			if want := int64(10 * (i + 1)); got != want || err != nil {
				t.Errorf("deposit %d: got %v, %v, want %d", i, got, err, want)
			}
			for _, other := range []*site{a, b} {
				if got, err := other.call(t.Context(), "balance", "irmen"); got != 10*(i+1) || err != nil {
					t.Errorf("balance after deposit %d: got %v, %v, want %d", i, got, err, 10*(i+1))
				}
			}
		}
		if got, err := b.call(t.Context(), "balances"); err != nil || !reflect.DeepEqual(got, map[string]any{"irmen": int64(30)}) {
			t.Errorf("balances: got %v, %v", got, err)
		}
	})
}

// A method that only reads waits until its replica has run all that was answered elsewhere.
func TestReadsAreLinearizable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed(t)
		log := &pausedLog{eventLog: w.log}
		a, b := w.start(&bank{}), w.startAt(log, &bank{})
		resume := log.pause()
		if _, err := a.call(t.Context(), "deposit", "irmen", 10); err != nil {
			t.Fatal(err)
		}
		answer := make(chan any, 1)
		go func() {
			got, _ := b.call(t.Context(), "balance", "irmen")
			answer <- got
		}()
		time.Sleep(time.Second)
		select {
		case got := <-answer:
			t.Errorf("a replica that has not heard of the deposit answered %v", got)
		default:
		}
		if resume(); <-answer != 10 {
			t.Error("the answer is not 10")
		}
	})
}

// A call that is sent again, to another replica, gets the first result and does not run again, also
// if that replica knows it from a snapshot.
func TestRepeatedCall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed(t)
		w.marks.calls = 3
		a, b := w.start(&bank{}), w.start(&bank{})
		var numbers failover.Numbers
		n, _ := numbers.Next()
		for _, s := range []*site{a, b, a} {
			if got, err := s.numbered(t.Context(), n, "deposit", "irmen", 10); got != int64(10) || err != nil {
				t.Errorf("got %v, %v, want 10", got, err)
			}
		}
		synctest.Wait()
		time.Sleep(time.Second) // until the snapshot is saved
		c := w.start(&bank{})
		if got, err := c.numbered(t.Context(), n, "deposit", "irmen", 10); got != int64(10) || err != nil {
			t.Errorf("at a new replica: got %v, %v, want 10", got, err)
		}
		if w.snapshots.first == 1 && w.snapshots.count(nil) == 0 {
			t.Error("there was no snapshot")
		}
		n.Sequence, n.Floor = 2, 2
		if _, err := c.numbered(t.Context(), n, "deposit", "irmen", 1); err != nil {
			t.Error(err)
		}
		n.Sequence = 1
		if _, err := c.numbered(t.Context(), n, "deposit", "irmen", 1); errcode.Of(err) != errcode.KeyExpired {
			t.Errorf("a call that its caller gave up: got %v", err)
		}
		for _, s := range []*site{a, b, c} {
			if got, calls := s.accounts(t); got["irmen"] != 11 || calls != 2 {
				t.Errorf("got %v after %d calls, want 11 after 2", got, calls)
			}
		}
	})
}

func TestErrorsAreResults(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed(t)
		a, b := w.start(&bank{}), w.start(&bank{})
		if _, err := a.call(t.Context(), "deposit", "irmen", -1); !errors.Is(err, python.ValueError) || !strings.Contains(err.Error(), "amount is -1") {
			t.Errorf("got %v, want the ValueError of the method", err)
		}
		if _, err := a.call(t.Context(), "deposit", "panic", 1); !errors.Is(err, python.RuntimeError) || !strings.Contains(err.Error(), "no such bank") {
			t.Errorf("got %v, want the panic", err)
		}
		if _, err := a.call(t.Context(), "deposit", "irmen", "much"); !errors.Is(err, python.TypeError) {
			t.Errorf("got %v, want a TypeError", err)
		}
		if _, err := a.call(t.Context(), "secret"); !errors.Is(err, python.RuntimeError) || !strings.Contains(err.Error(), "nobody may read it") {
			t.Errorf("got %v, want the panic of the result", err)
		}
		if _, calls := b.accounts(t); calls != 2 {
			t.Errorf("the other replica: got %d calls, want 2", calls)
		}
	})
}

func TestWhatComesFromTheLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed(t)
		a, b := w.start(&bank{}), w.start(&bank{})
		if got, err := a.call(t.Context(), "clock"); err != nil || !strings.HasSuffix(got.(string), " UTC") {
			t.Errorf("got %v, %v, want the time in a zone that all replicas have", got, err)
		}
		var seen []int64
		for range 2 {
			time.Sleep(time.Second)
			if _, err := a.call(t.Context(), "draw"); err != nil {
				t.Fatal(err)
			}
			b.accounts(t)
			a.accounts(t)
			if !reflect.DeepEqual(a.bank.Times, b.bank.Times) {
				t.Errorf("got %v and %v", a.bank.Times, b.bank.Times)
			}
			if late := time.Since(time.Unix(0, a.bank.Times[0])); late < 0 || late > time.Second {
				t.Errorf("the time of the call is %v ago", late)
			}
			seen = append(seen, a.bank.Times[1:3]...)
		}
		if seen[0] == seen[1] || seen[0] == seen[2] || seen[1] == seen[3] {
			t.Errorf("random numbers: got %v", seen)
		}
	})
}

// Calls that come together share an event, and those that read share a read index request.
func TestCallsShareWork(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed(t)
		a := w.start(&bank{})
		all := func(method string, args ...any) {
			var calls sync.WaitGroup
			for i := range 100 {
				calls.Go(func() {
					if _, err := a.call(t.Context(), method, append([]any{fmt.Sprint(i)}, args...)...); err != nil {
						t.Error(err)
					}
				})
			}
			calls.Wait()
		}
		before := w.log.count(&w.log.wrote)
		if all("deposit", 1); w.log.count(&w.log.wrote)-before > 2*writers {
			t.Errorf("100 calls took %d events, want few", w.log.count(&w.log.wrote)-before)
		}
		before = w.log.count(&w.log.asked)
		if all("balance"); w.log.count(&w.log.asked)-before > 20 {
			t.Errorf("100 calls that read took %d questions, want few", w.log.count(&w.log.asked)-before)
		}
	})
}

func TestOlderAnswers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed(t)
		w.maxAge = time.Second
		a := w.start(&bank{})
		read := func() int {
			before := w.log.count(&w.log.asked)
			if _, err := a.call(t.Context(), "balance", "irmen"); err != nil {
				t.Error(err)
			}
			return w.log.count(&w.log.asked) - before
		}
		if got := []int{read(), read()}; !reflect.DeepEqual(got, []int{1, 0}) {
			t.Errorf("questions of two calls: got %v, want 1 and 0", got)
		}
		time.Sleep(time.Second)
		if got := read(); got != 1 {
			t.Errorf("questions after a second: got %d, want 1", got)
		}
	})
}

// The log does not grow without end, and a new replica begins with a snapshot.
func TestSnapshots(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed(t)
		w.marks.calls = 10
		sites := []*site{w.start(&bank{}), w.start(&bank{}), w.start(&bank{})}
		for i := range 100 {
			if _, err := sites[i%3].call(t.Context(), "deposit", fmt.Sprint("account", i%7), i); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Millisecond)
		}
		if n := w.log.count(nil); n > 60 {
			t.Errorf("the log has %d events, want less than 60", n)
		}
		if n := w.snapshots.count(nil); n != 1 {
			t.Errorf("there are %d snapshots, want 1", n)
		}
		sites = append(sites, w.start(&bank{}))
		want, calls := sites[0].accounts(t)
		for i, s := range sites {
			if got, n := s.accounts(t); !maps.Equal(got, want) || n != calls || n != 100 {
				t.Errorf("replica %d: got %v after %d calls, want %v after 100", i, got, n, want)
			}
		}
	})
}

// A snapshot may need several events, and may be replaced while it is read.
func TestLargeSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := newFakeLog()
		state := []byte(strings.Repeat("0123456789", maxEventBytes/4))
		for mark := uint64(5); mark < 8; mark++ {
			if err := writeSnapshot(t.Context(), log, mark, state[mark:]); err != nil {
				t.Fatal(err)
			}
		}
		if err := log.append(t.Context(), 0, append(varint.AppendUint(nil, 9, 0, 2), "half"...)); err != nil {
			t.Fatal(err)
		}
		mark, got, err := readSnapshot(t.Context(), log)
		if mark != 7 || string(got) != string(state[7:]) || err != nil {
			t.Errorf("got %d bytes of mark %d, %v, want %d of 7", len(got), mark, err, len(state)-7)
		}
		if first, last, _ := log.bounds(t.Context()); last-first != 3 {
			t.Errorf("got %d events, want 3 and the one that is not complete", last-first+1)
		}
	})
}

// The replica whose state differs from that of a majority leaves, and its snapshot is not used.
func TestOddReplicaLeaves(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed(t)
		w.marks.calls = 10
		odd, a, b := w.start(&bank{Odd: 1}), w.start(&bank{}), w.start(&bank{})
		for range 20 {
			if _, err := a.call(t.Context(), "deposit", "irmen", 1); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Millisecond)
		}
		if _, err := odd.call(t.Context(), "deposit", "irmen", 1); !errors.Is(err, python.ConnectionClosedError) {
			t.Errorf("a call of the odd replica: got %v, want a ConnectionClosedError", err)
		}
		if err := odd.stop(); !errors.Is(err, ErrDisagrees) {
			t.Errorf("got %v, want ErrDisagrees", err)
		}
		for _, s := range []*site{a, b, w.start(&bank{})} {
			if got, _ := s.accounts(t); got["irmen"] != 20 {
				t.Errorf("got %v, want 20", got)
			}
		}
	})
}

// Two replicas cannot tell which of them is odd.  Both go on, and no snapshot is saved.
func TestNoMajority(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed(t)
		w.marks.calls = 5
		a, b := w.start(&bank{}), w.start(&bank{Odd: 1})
		before := w.snapshots.count(&w.snapshots.wrote)
		for i := range 30 {
			if _, err := []*site{a, b}[i%2].call(t.Context(), "deposit", "irmen", 1); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Millisecond)
		}
		if n := w.snapshots.count(&w.snapshots.wrote) - before; n != 0 {
			t.Errorf("%d snapshots were saved, want none", n)
		}
	})
}

// An object whose snapshots differ each time is no reason to leave.
func TestSnapshotsThatCannotBeCompared(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed(t)
		w.marks.calls = 5
		a, b, c := w.start(&bank{random: true, n: 10}), w.start(&bank{random: true, n: 20}), w.start(&bank{random: true, n: 30})
		before := w.snapshots.count(&w.snapshots.wrote)
		for i := range 30 {
			if _, err := []*site{a, b, c}[i%3].call(t.Context(), "deposit", "irmen", 1); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Millisecond)
		}
		if w.snapshots.count(&w.snapshots.wrote) == before {
			t.Error("there is no snapshot")
		}
	})
}

// The snapshots of a restarted replica may look deterministic, as those of gob do for a small map.
func TestReplicaStaysIfTheMajorityComparesNoSnapshots(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed(t)
		w.marks.calls = 5
		a := w.start(&bank{random: true, n: 1000})
		w.start(&bank{random: true, n: 2000})
		deposit := func(through *site) {
			t.Helper()
			for range 30 {
				// The random snapshots have no accounts, so only a deposit of 0 has one result everywhere.
				if _, err := through.call(t.Context(), "deposit", "irmen", 0); err != nil {
					t.Fatal(err)
				}
				time.Sleep(10 * time.Millisecond)
			}
		}
		deposit(a)
		restarted := w.serve(&bank{}, func(s *state) engine {
			s.policy.accepted = []string{"n"} // Only the random snapshots have it.
			return newMember(s, w.config(w.log))
		})
		deposit(restarted)
	})
}

// A replica that was away for so long that the log was purged goes on with a snapshot.  Its callers
// get the results that it did not see.
func TestReplicaFallsBehind(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed(t)
		w.marks.calls = 10
		log := &pausedLog{eventLog: w.log}
		a, b := w.start(&bank{}), w.startAt(log, &bank{})
		resume := log.pause()
		var hung sync.WaitGroup
		hung.Go(func() {
			if got, err := b.call(t.Context(), "deposit", "guido", 5); got != int64(5) || err != nil {
				t.Errorf("the call of the replica that was behind: got %v, %v, want 5", got, err)
			}
		})
		time.Sleep(time.Second)
		for range 100 {
			if _, err := a.call(t.Context(), "deposit", "irmen", 1); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Millisecond)
		}
		if w.log.first < 20 {
			t.Fatalf("the log begins with %d, want it purged", w.log.first)
		}
		resume()
		hung.Wait()
		want, _ := a.accounts(t)
		if got, calls := b.accounts(t); !maps.Equal(got, want) || calls != 101 {
			t.Errorf("got %v after %d calls, want %v after 101", got, calls, want)
		}
	})
}

func TestCallsOfAReplicaThatStops(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed(t)
		a := w.start(&bank{})
		w.log.set(func(l *fakeLog) { l.delay = time.Hour })
		var calls sync.WaitGroup
		for range writers + 2 { // two are in the queue
			calls.Go(func() {
				if _, err := a.call(t.Context(), "deposit", "irmen", 1); !errors.Is(err, python.ConnectionClosedError) {
					t.Errorf("got %v, want a ConnectionClosedError", err)
				}
			})
			synctest.Wait()
		}
		a.stop()
		calls.Wait()
		for _, method := range []string{"deposit", "balance"} {
			if _, err := a.call(t.Context(), method, "irmen", 1); !errors.Is(err, python.ConnectionClosedError) {
				t.Errorf("%s after it stopped: got %v, want a ConnectionClosedError", method, err)
			}
		}
	})
}

// While the log takes nothing, the replica does not keep what callers have given up.
func TestGivenUpCallsDoNotPileUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed(t)
		a := w.start(&bank{})
		w.log.set(func(l *fakeLog) { l.delay = time.Hour })
		for range 1000 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if _, err := a.call(ctx, "deposit", "irmen", 1); !errors.Is(err, context.DeadlineExceeded) && err != errOverloaded {
				t.Errorf("got %v, want the deadline or a refusal", err)
			}
			cancel()
		}
		synctest.Wait()
		if n := len(a.engine.(*member).queue.calls); n > 2 {
			t.Errorf("%d calls are in the queue that nobody waits for", n)
		}
	})
}

func TestCallsThatDoNotRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed(t)
		a := w.start(&bank{})
		full := errors.Join(events.ErrDiskFull, python.ValueError.New("disk full"))
		w.log.set(func(l *fakeLog) { l.refuse = full })
		if _, err := a.call(t.Context(), "deposit", "irmen", 1); !errors.Is(err, full) {
			t.Errorf("got %v, want %v", err, full)
		} else if _, refused := err.(*servedcall.NotRunError); !refused || python.ExceptionOf(err).Is(python.ValueError) {
			t.Errorf("%v looks like an exception of the method", err)
		}
		w.log.set(func(l *fakeLog) { l.refuse, l.delay = nil, time.Second })
		for range writers {
			go a.call(t.Context(), "deposit", "irmen", 10)
			synctest.Wait() // it is being written
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := a.call(ctx, "deposit", "irmen", 100); err != errOverloaded {
			t.Errorf("got %v, want a refusal", err)
		}
		if _, err := a.call(t.Context(), "deposit", "irmen", strings.Repeat("x", maxEventBytes)); !errors.Is(err, python.ValueError) {
			t.Errorf("got %v, want that the arguments are too large", err)
		}
		time.Sleep(time.Minute)
		if got, _ := a.accounts(t); got["irmen"] != 10*writers {
			t.Errorf("got %v, want 10 from each writer: the call that was refused, and the one that was given up, must not run", got)
		}
	})
}

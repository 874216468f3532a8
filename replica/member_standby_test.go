package replica

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
)

func inDeployment(t *testing.T, test func(t *testing.T, f *deployment)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(t, newDeployment(t)) })
}

func (p *pod) wantDeposit(t *testing.T, balance int64) {
	t.Helper()
	if got, err := p.call(within(t, time.Minute), "deposit", "joe", 10); got != balance || err != nil {
		t.Errorf("%s: got the balance %v, %v, want %d", p.uri, got, err, balance)
	}
}

func (p *pod) wantRefusal(t *testing.T, text string) {
	t.Helper()
	for method, args := range map[string][]any{"deposit": {"joe", 10}, "balance": {"joe"}} {
		_, err := p.call(within(t, time.Minute), method, args...)
		if _, isRefused := errors.AsType[*servedcall.NotRunError](err); !isRefused || !strings.Contains(err.Error(), text) {
			t.Errorf("%s of %s: got %v, want a refusal with %q", method, p.uri, err, text)
		}
	}
}

// logOldDeposit appends a call as a replica of 0.10 does.
func (f *deployment) logOldDeposit(sequence uint64, method string) {
	c := call{sequence: sequence, method: method, serializer: python.Msgpack{}.ID()}
	c.args, _ = python.Msgpack{}.AppendValue(nil, []any{"joe", 10})
	f.log.append(f.t.Context(), 0, c.append((&callsHead{batch: firstBatch}).append([]byte{kindCalls})))
}

func TestRolloutAndRollback(t *testing.T) {
	inDeployment(t, func(t *testing.T, f *deployment) {
		a, b := f.deploy("v1", 0), f.deploy("v1", 0)
		a.wantDeposit(t, 10)
		c, d := f.deploy("v2", 1), f.deploy("v2", 1)
		a.terminate()
		c.wantRefusal(t, "standby")
		b.wantDeposit(t, 20)

		b.terminate()
		c.wantDeposit(t, 31)
		d.wantDeposit(t, 42)

		back := f.deploy("v1", 0)
		back.wantRefusal(t, "standby")
		var stops sync.WaitGroup
		stops.Go(c.terminate)
		stops.Go(d.terminate)
		stops.Wait()
		back.wantDeposit(t, 52)
	})
}

func TestRetryAcrossHandoverGetsFirstAnswer(t *testing.T) {
	inDeployment(t, func(t *testing.T, f *deployment) {
		old, next := f.deploy("v1", 0), f.deploy("v2", 1)
		n, _ := new(failover.Numbers).Next()
		old.numbered(t.Context(), n, "deposit", "joe", 10)
		old.terminate()
		if got, err := next.numbered(t.Context(), n, "deposit", "joe", 10); got != int64(10) || err != nil {
			t.Errorf("got %v, %v, want 10", got, err)
		}
	})
}

func TestStandbyHoldsCallsDuringTakeover(t *testing.T) {
	inDeployment(t, func(t *testing.T, f *deployment) {
		old, next := f.deploy("v1", 0), f.deploy("v2", 1)
		old.wantDeposit(t, 10)
		var calls sync.WaitGroup
		old.retire(t.Context(), func() {
			old.leaveGroup()
			calls.Go(func() {
				if err := next.post(t.Context(), "deposit", "joe", 100); err != nil {
					t.Error(err)
				}
			})
			time.Sleep(8 * time.Second)
			old.wantDeposit(t, 20) // It was accepted before.
		})
		calls.Wait()
		next.wantBalance(t, 121)
	})
}

func TestCallsOfCrashedBuildAreNotReplayed(t *testing.T) {
	for _, remedy := range []string{"previous build", "variable"} {
		t.Run(remedy, func(t *testing.T) {
			inDeployment(t, func(t *testing.T, f *deployment) {
				old, next := f.deploy("v1", 0), f.deploy("v2", 1)
				old.wantDeposit(t, 10)
				old.crash()
				time.Sleep(10 * time.Second)
				wrote := f.log.count(&f.log.wrote)
				time.Sleep(time.Minute)
				if more := f.log.count(&f.log.wrote) - wrote; more > 0 {
					t.Errorf("a blocked replica has written %d more events", more)
				}
				next.wantRefusal(t, "build v1")
				tail, ok := next.standing().Tail()
				if !ok || tail.Build != "v1" {
					t.Fatalf("got the standing %q", next.standing())
				}
				f.deploy("v2", 1, tail.Last-1).wantRefusal(t, "build v1")

				if remedy == "variable" {
					f.deploy("v2", 1, tail.Last).wantDeposit(t, 22)
					time.Sleep(time.Second)
					next.wantBalance(t, 22)
					return
				}
				again := f.deploy("v1", 0)
				time.Sleep(time.Second)
				again.crash() // Its start has saved the calls.
				next.wantDeposit(t, 21)
			})
		})
	}
}

// Stored data: a tail of 0.10 or earlier needs no variable.
func TestLogWithoutClaimsIsReplayed(t *testing.T) {
	inDeployment(t, func(t *testing.T, f *deployment) {
		f.logOldDeposit(1, "deposit")
		next := f.deploy("v2", 0)
		f.logOldDeposit(2, "deposit") // A straggler's call is void.
		next.wantDeposit(t, 20)
		f.deploy("v2", 0).wantBalance(t, 20)
	})
}

func TestBuildThatCannotRunOldLogLeavesItUnclaimed(t *testing.T) {
	inDeployment(t, func(t *testing.T, f *deployment) {
		f.logOldDeposit(1, "withdraw")
		f.deploy("v2", 0).wantRefusal(t, "withdraw")
		f.wantOldFormats(t)
	})
}

// wantOldFormats fails unless release 0.10 can read both topics.
func (f *deployment) wantOldFormats(t *testing.T) {
	t.Helper()
	f.log.set(func(l *fakeLog) {
		for _, e := range l.events {
			if e.data[0] > kindVote {
				t.Errorf("event %d has the kind %d", e.number, e.data[0])
			}
		}
	})
	if _, state, _ := readSnapshot(t.Context(), f.snapshots); state != nil && state[0] != stateFormat {
		t.Errorf("the snapshot has the format %d", state[0])
	}
}

func TestGracefulStopLeavesOldFormats(t *testing.T) {
	t.Parallel()
	for seed := range uint64(100) {
		synctest.Test(t, func(t *testing.T) {
			f, random := newDeployment(t), rand.New(rand.NewPCG(seed, 0))
			pods := []*pod{f.deploy("v1", 0), f.deploy("v1", 0), f.deploy("v1", 0)}
			pods[0].wantDeposit(t, 10)
			var stops sync.WaitGroup
			spread := []int64{3e6, 10e6, 400e6}[seed%3]
			for _, p := range pods {
				signalled, drained := time.Duration(random.Int64N(spread)), time.Duration(random.Int64N(spread))
				stops.Go(func() {
					time.Sleep(signalled)
					p.retire(t.Context(), func() {
						p.leaveGroup()
						time.Sleep(drained)
					})
					p.stop()
				})
			}
			stops.Wait()
			f.wantOldFormats(t)
			f.deploy("v2", 1).wantDeposit(t, 21)
		})
	}
}

func TestFinalSaveLastsWhilePartsCommit(t *testing.T) {
	inDeployment(t, func(t *testing.T, f *deployment) {
		old := f.deploy("v1", 0)
		for i := range 5 {
			old.deposit(t, strings.Repeat(fmt.Sprint(i), maxEventBytes-2048), 1)
		}
		old.wantDeposit(t, 10)
		f.snapshots.set(func(l *fakeLog) { l.delay = 6 * time.Second })
		old.terminate()
		f.deploy("v2", 1).wantDeposit(t, 21)
	})
}

func TestLatestStandbyTakesOver(t *testing.T) {
	for _, isFrozen := range []bool{false, true} {
		t.Run(fmt.Sprint("frozen=", isFrozen), func(t *testing.T) {
			inDeployment(t, func(t *testing.T, f *deployment) {
				old, earlier, latest := f.deploy("v1", 0), f.deploy("v3", 3), f.deploy("v2", 2)
				if isFrozen {
					latest.power.freeze()
				}
				old.terminate()
				if isFrozen {
					earlier.wantDeposit(t, 13)
					return
				}
				earlier.wantRefusal(t, "standby")
				latest.wantDeposit(t, 12)
			})
		})
	}
}

func TestSidelinedReplicasYield(t *testing.T) {
	hasYielded := func(p *pod) bool {
		time.Sleep(10 * time.Second)
		select {
		case <-p.yields():
			return true
		default:
			return false
		}
	}
	inDeployment(t, func(t *testing.T, f *deployment) {
		a, b, next := f.deploy("v1", 0), f.deploy("v1", 0), f.deploy("v2", 1)
		a.setMark("unready: no database")
		if hasYielded(a) {
			t.Error("a replica has yielded while another of its build serves")
		}
		b.setMark("unready: no database")
		time.Sleep(time.Second) // The standby's check comes later.
		next.setMark("unready: no database")
		if hasYielded(a) {
			t.Error("a replica has yielded to a standby that is not healthy")
		}
		next.wantRefusal(t, "standby")
		a.wantDeposit(t, 10)
		next.setMark("")
		if !hasYielded(a) || !hasYielded(b) {
			t.Fatal("the replicas do not make way for a healthy standby")
		}
		a.terminate()
		b.terminate()
		next.wantDeposit(t, 21)
	})
}

func TestFrozenReplicaIsReplaced(t *testing.T) {
	inDeployment(t, func(t *testing.T, f *deployment) {
		old := f.deploy("v1", 0)
		old.wantDeposit(t, 10)
		next := f.deploy("v2", 1)
		thaw := old.power.freeze()
		old.setMark("no answer")
		next.wantDeposit(t, 21)
		var late sync.WaitGroup
		for method, args := range map[string][]any{"deposit": {"joe", 1000}, "balance": {"joe"}} {
			late.Go(func() {
				if got, err := old.call(t.Context(), method, args...); !errors.Is(err, python.ConnectionClosedError) {
					t.Errorf("%s at the replaced replica: got %v, %v", method, got, err)
				}
			})
		}
		synctest.Wait()
		thaw()
		late.Wait()
		<-old.ended()
		if err := old.stop(); !errors.Is(err, ErrReplaced) {
			t.Errorf("got %v, want ErrReplaced", err)
		}
		next.wantBalance(t, 21)
	})
}

func TestReplicaThatOutlivesReleaseServesAgain(t *testing.T) {
	inDeployment(t, func(t *testing.T, f *deployment) {
		a, b := f.deploy("v1", 0), f.deploy("v1", 0)
		thaw := b.power.freeze()
		b.setMark("no answer")
		a.wantDeposit(t, 10)
		a.terminate()
		f.wantOldFormats(t)
		thaw()
		b.setMark("")
		time.Sleep(time.Second)
		b.wantDeposit(t, 20)
	})
}

func TestBuildThatCannotRestoreIsBlocked(t *testing.T) {
	inDeployment(t, func(t *testing.T, f *deployment) {
		old := f.deploy("v1", 0)
		next := f.launch("v2", &bank{Calls: 1, refuses: "joe"})
		if err := next.enlist(); err != nil || !next.standing().IsStandby() {
			t.Fatalf("got %v with the standing %q", err, next.standing())
		}
		old.wantDeposit(t, 10)
		old.terminate()
		next.wantRefusal(t, "refuses joe")
		f.deploy("v1", 0).wantDeposit(t, 20)
	})
}

func TestStandbyIsBlockedWhileServingBuildCannotSave(t *testing.T) {
	inDeployment(t, func(t *testing.T, f *deployment) {
		old := f.deploy("v1", 0)
		old.deposit(t, "unsavable", 1)
		next := f.deploy("v2", 1)
		next.wantRefusal(t, "save no snapshot")
		old.member.object.Lock()
		clear(old.bank.Accounts)
		old.member.object.Unlock()
		time.Sleep(2 * time.Minute)
		next.wantRefusal(t, "standby")
	})
}

// Whatever happens during handovers among three builds, each acknowledged deposit gives a balance that continues the one
// before it.  A build that replayed the calls of another would change earlier balances, since their deposits differ.
func TestFaultsDuringHandovers(t *testing.T) {
	t.Parallel()
	for seed := range uint64(40) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			f := newDeployment(t)
			f.marks.calls = 40
			stopLoad := f.checkDeposits(seed)
			var faults sync.WaitGroup
			for range 12 {
				f.disturb(random, &faults)
				time.Sleep(time.Duration(random.ExpFloat64() * float64([]time.Duration{5, 200, 2000}[random.IntN(3)]*time.Millisecond)))
			}
			faults.Wait()
			for version := range 3 { // One of them is the build that has crashed last.
				f.deploy(fmt.Sprint("v", version), 1000*version)
			}
			stopLoad()
		})
	}
}

// disturb starts a replica, or stops, crashes or freezes one, perhaps in the middle of its graceful stop.
func (f *deployment) disturb(random *rand.Rand, faults *sync.WaitGroup) {
	pods := f.listed()
	if len(pods) == 0 || random.IntN(3) == 0 {
		version := random.IntN(3)
		p := f.launch(fmt.Sprint("v", version), &bank{Odd: 1000 * version})
		faults.Go(func() { p.enlist() })
		return
	}
	p, fault := pods[random.IntN(len(pods))], random.IntN(5)
	p.leaveGroup()
	if fault >= 2 {
		faults.Go(p.terminate)
	}
	step := time.Duration(random.IntN(2)*200+random.IntN(10)) * time.Millisecond
	frozen := time.Duration(random.IntN(15_000)) * time.Millisecond
	faults.Go(func() {
		time.Sleep(step)
		switch fault {
		case 0, 2:
			p.stop()
		case 1, 3:
			thaw := p.power.freeze()
			time.Sleep(frozen)
			thaw()
			if fault == 1 {
				p.enlist()
			}
		}
	})
}

// checkDeposits makes one deposit after the other until stop is called, and one more after that.
func (f *deployment) checkDeposits(seed uint64) (stop func()) {
	ctx, cancel := context.WithCancel(f.t.Context())
	var load sync.WaitGroup
	load.Go(func() {
		var numbers failover.Numbers
		balance := int64(0)
		for isLast := false; !isLast; time.Sleep(40 * time.Millisecond) {
			isLast = ctx.Err() != nil
			n, end := numbers.Next()
			got, err := f.depositAnywhere(within(f.t, 10*time.Minute), n, "joe")
			end()
			next, _ := got.(int64)
			if step := next - balance; err != nil || (step != 1 && step != 1001 && step != 2001) {
				f.t.Errorf("seed %d: after the balance %d got %v, %v", seed, balance, got, err)
				return
			}
			balance = next
		}
	})
	return func() {
		cancel()
		load.Wait()
	}
}

func TestDigestsShowDisagreement(t *testing.T) {
	for _, odd := range [][]int{{0, 0, 0}, {0, 1}, {1, 0, 0}, {0, 1, 2}} {
		t.Run(fmt.Sprint(odd), func(t *testing.T) {
			inDeployment(t, func(t *testing.T, f *deployment) {
				var pods []*pod
				for _, o := range odd {
					pods = append(pods, f.deploy("v1", o))
				}
				pods[0].call(t.Context(), "draw")
				time.Sleep(3 * time.Second)
				pods[0].deposit(t, "joe", 10)
				time.Sleep(2 * time.Second)
				last := pods[len(pods)-1] // It is never the one that leaves.
				got, agree := last.describe().Disagreement, odd[0] == odd[1]
				if agree != (got == "") || (!agree && !strings.Contains(got, "deposit")) {
					t.Errorf("got the disagreement %q", got)
				}
			})
		})
	}
}

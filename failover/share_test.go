package failover

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// around answers after d, give or take a fifth.  One call in a hundred takes fifty times as long,
// as it does where a processor has other work.
func around(d time.Duration) func(context.Context, string) error {
	return func(ctx context.Context, method string) error {
		took := d*4/5 + rand.N(d*2/5)
		if rand.N(100) == 0 {
			took = 50 * d
		}
		return takes(took)(ctx, method)
	}
}

// mixed answers as an object with a fast method and one that takes ten times as long.
func mixed(d time.Duration) func(context.Context, string) error {
	return func(ctx context.Context, method string) error {
		return takes(d*time.Duration(1+9*rand.N(2)))(ctx, method)
	}
}

// worker is a member of a group and the share of the calls that it has to get.
type worker struct {
	weight int
	zone   string
	behave func(context.Context, string) error
	want   float64
}

// sharesOf makes calls one after the other from each caller, and returns which part of them each
// worker got.
func sharesOf(t *testing.T, workers []worker, callers, calls int) []float64 {
	g := newFakeGroup()
	for i, w := range workers {
		g.add(fmt.Sprint(i)).set(w.behave)
		g.group.Members[i].Weight, g.group.Members[i].Zone = w.weight, w.zone
	}
	p := g.proxy(t, Options{Zone: "here"})
	var wg sync.WaitGroup
	for range callers {
		wg.Go(func() {
			for range calls / callers {
				mustCall(t, p, "plain")
			}
		})
	}
	wg.Wait()
	got := make([]float64, len(workers))
	for i := range workers {
		got[i] = float64(g.replica(fmt.Sprint(i)).ran) / float64(calls/callers*callers)
	}
	return got
}

// Members that are equally fast get shares by weight, whether their calls come one after the other
// or together.
func TestShares(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	fast := around(time.Millisecond)
	equal := func(n int) []worker {
		workers := make([]worker, n)
		for i := range workers {
			workers[i] = worker{1, "here", fast, 1 / float64(n)}
		}
		return workers
	}
	for _, tt := range []struct {
		name    string
		workers []worker
	}{
		{"two", equal(2)},
		{"three", equal(3)},
		{"five", equal(5)},
		{"weights", []worker{{1, "here", fast, 1. / 6}, {2, "here", fast, 2. / 6}, {3, "here", fast, 3. / 6}}},
		{"very different weights", []worker{{1, "here", fast, 0.1}, {9, "here", fast, 0.9}}},
		{"methods of different length", []worker{{1, "here", mixed(time.Millisecond), 0.25}, {3, "here", mixed(time.Millisecond), 0.75}}},
		{"weights in a zone", []worker{{1, "here", fast, 1. / 3}, {2, "here", fast, 2. / 3}, {3, "there", fast, 0}}},
	} {
		for _, callers := range []int{1, 2, 64} {
			t.Run(fmt.Sprint(tt.name, ", callers: ", callers), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					for i, got := range sharesOf(t, tt.workers, callers, 20000) {
						if want := tt.workers[i].want; math.Abs(got-want) > 0.05 {
							t.Errorf("share of member %d: got %.3f, want %.3f", i, got, want)
						}
					}
				})
			})
		}
	}
}

// A member that is three times as slow as two others gets half of their shares, and one that is
// twenty times as slow next to nothing.
func TestSharesOfSlowMembers(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, tt := range []struct {
		slower time.Duration
		most   float64
	}{{3, 0.22}, {20, 0.03}} {
		for _, callers := range []int{1, 2, 64} {
			t.Run(fmt.Sprint(int(tt.slower), " times, callers: ", callers), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					fast, slow := around(time.Millisecond), around(tt.slower*time.Millisecond)
					got := sharesOf(t, []worker{{behave: slow}, {behave: fast}, {behave: fast}}, callers, 20000)
					if got[0] == 0 || got[0] > tt.most {
						t.Errorf("share of the slow member: got %.4f, want more than 0 and at most %.2f", got[0], tt.most)
					}
					if math.Abs(got[1]-got[2]) > 0.1 {
						t.Errorf("shares of the others: got %.3f and %.3f, want the same", got[1], got[2])
					}
				})
			})
		}
	}
}

// Programs that make two calls and end spread them as one that stays: what a client does not know
// yet is no reason to prefer a member.
func TestSharesOfNewClients(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const clients = 4000
		light := 0.0
		for range clients {
			got := sharesOf(t, []worker{{weight: 1, behave: answer}, {weight: 9, behave: answer}}, 1, 2)
			light += got[0] / clients
		}
		if math.Abs(light-0.1) > 0.03 {
			t.Errorf("share of the light member: got %.3f, want 0.1", light)
		}
	})
}

// What it takes to connect is no latency: the member that was connected to first, over a network
// that was busy, is as fast as the other.
func TestConnectingIsNoLatency(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		far := func(ctx context.Context, method string) error {
			if method == "connect" {
				time.Sleep(200 * time.Millisecond)
			}
			return takes(time.Millisecond)(ctx, method)
		}
		got := sharesOf(t, []worker{{behave: far}, {behave: takes(time.Millisecond)}}, 1, 2000)
		if math.Abs(got[0]-0.5) > 0.1 {
			t.Errorf("share: got %.3f, want 0.5", got[0])
		}
	})
}

// A member that was slow and has recovered has its share again before long, however few calls there
// are to find out.
func TestRecoveredMemberGetsCalls(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, pause := range []time.Duration{0, 10 * time.Millisecond, 100 * time.Millisecond} {
		t.Run(fmt.Sprint("pause ", pause), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				g := newFakeGroup("a", "b")
				p := g.proxy(t, Options{})
				a := g.replica("a")
				share := func(d time.Duration) float64 {
					before, n := a.count(&a.ran), 0
					for end := time.Now().Add(d); time.Now().Before(end); n++ {
						mustCall(t, p, "plain")
						time.Sleep(pause)
					}
					return float64(a.count(&a.ran)-before) / float64(n)
				}
				a.set(takes(100 * time.Millisecond))
				g.replica("b").set(takes(time.Millisecond))
				if got := share(time.Minute); got > 0.05 {
					t.Errorf("share of the slow member: got %.3f, want next to nothing", got)
				}
				a.set(takes(time.Millisecond))
				share(latencyForget)
				if got := share(time.Minute); math.Abs(got-0.5) > 0.1 {
					t.Errorf("share %v after it recovered: got %.3f, want 0.5", latencyForget, got)
				}
			})
		})
	}
}

package cluster

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

func eventOf(size int) fsm.Command {
	return fsm.Command{Kind: fsm.KindAppend, Name: "t", Events: []fsm.NewEvent{{Data: make([]byte, size)}}}
}

// flood has writers at each node repeat a command until ctx ends, and returns how often it ran.
func flood(ctx context.Context, t *testing.T, c fsm.Command, writers int, at ...*Node) int {
	var wg sync.WaitGroup
	var count atomic.Int64
	for i := range writers * len(at) {
		wg.Go(func() {
			for {
				r, err := at[i%len(at)].Apply(ctx, c)
				if ctx.Err() != nil {
					return
				}
				if err != nil || r.Code != fsm.OK {
					t.Errorf("flood: got %+v, %v", r, err)
					return
				}
				count.Add(1)
			}
		})
	}
	wg.Wait()
	return int(count.Load())
}

// wantResponsive checks, until ctx ends, that each small request at a node succeeds within a second.
func wantResponsive(ctx context.Context, t *testing.T, n *Node, writes map[string]fsm.Command) {
	requests := map[string]func(context.Context) error{
		"lookup":  func(ctx context.Context) error { _, err := n.View(ctx); return err },
		"renewal": func(ctx context.Context) error { _, err := n.Renew(ctx, []string{"lease"}); return err },
	}
	for name, c := range writes {
		requests[name] = func(ctx context.Context) error { _, err := n.Apply(ctx, c); return err }
	}
	var wg sync.WaitGroup
	for name, request := range requests {
		wg.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
				second, cancel := context.WithTimeout(t.Context(), time.Second)
				err := request(second)
				cancel()
				if err != nil {
					t.Errorf("%s at %s (leader: %t): %v", name, n.Address(), n.IsLeader(), err)
					return
				}
			}
		})
	}
	wg.Wait()
}

func TestOverloadSparesRegistry(t *testing.T) {
	tier.Long(t)
	const leader, follower, other = 0, 1, 2
	largeName := fsm.Command{Kind: fsm.KindRegister, Name: "large", URI: strings.Repeat("x", 200_000)}
	for _, test := range []struct {
		name    string
		command fsm.Command
		writers int
		at      []int
		rate    int // from the leader to the other follower
	}{
		{"at a follower", eventOf(1e6), 64, []int{follower}, fastEthernet},
		{"at the leader", eventOf(1e6), 64, []int{leader}, fastEthernet},
		{"at all nodes", eventOf(1e6), 200, []int{leader, follower, other}, fastEthernet},
		{"small events", eventOf(10_000), 2000, []int{leader, follower}, fastEthernet},
		{"large registrations", largeName, 200, []int{follower}, fastEthernet},
		{"slow follower", eventOf(1e6), 64, []int{leader}, fastEthernet * 6 / 10},
	} {
		t.Run(test.name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				network, first, followers := newSlowCluster(t)
				nodes := append([]*Node{first}, followers...)
				network.setRate(first, nodes[other], test.rate)
				size, _ := fsm.EntrySize([]fsm.Command{test.command})
				writes := map[string]fsm.Command{"registration": {Kind: fsm.KindRegister, Name: "x", URI: "PYRO:x@h:1"}}
				if size > 100_000 {
					writes["small event"] = eventOf(100)
				}
				const seconds = 4
				ctx, cancel := context.WithTimeout(t.Context(), seconds*time.Second)
				defer cancel()
				var probes sync.WaitGroup
				defer probes.Wait()
				for _, n := range nodes {
					probes.Go(func() { wantResponsive(ctx, t, n, writes) })
				}
				var at []*Node
				for _, i := range test.at {
					at = append(at, nodes[i])
				}
				if got := flood(ctx, t, test.command, test.writers, at...) * size / seconds; got < test.rate*8/10 {
					t.Errorf("throughput: got %d bytes per second, want 0.8 of %d", got, test.rate)
				}
			})
		})
	}
}

// A command that takes longer than a request may is neither forwarded nor proposed again.
func TestBulkCommandIsSentOnce(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		network, leader, followers := newSlowCluster(t)
		leading, err := leader.leadership.term()
		if err != nil {
			t.Fatal(err)
		}
		resume, err := leading.batcher.pause(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(leader.opts.timing.request+time.Second, resume)
		const size = 200_000
		apply(t, followers[0], eventOf(size))
		if got := network.sent(followers[0], leader); got >= 2*size {
			t.Errorf("sent %d bytes to the leader, want one copy of %d", got, size)
		}
	})
}

func TestQueuedBulkCommandsSurviveLeaderChange(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for name, crash := range map[string]bool{"crash": true, "transfer": false} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				_, leader, nodes := newSlowCluster(t)
				if !crash {
					nodes = append(nodes, leader)
				}
				const events = 24
				var writers sync.WaitGroup
				for i := range events {
					writers.Go(func() {
						if _, err := nodes[i%len(nodes)].Apply(t.Context(), eventOf(1e6)); err != nil {
							t.Error(err)
						}
					})
				}
				time.Sleep(500 * time.Millisecond)
				if crash {
					leader.Close()
				} else if err := leader.TransferLeadership(t.Context(), ""); err != nil {
					t.Error(err)
				}
				writers.Wait()
				if got := publish(t, nodes[0], "t", "last"); got != events+1 {
					t.Errorf("next offset: got %d, want %d", got, events+1)
				}
			})
		})
	}
}

// A caller whose deadline passes on the fast path must not be told that its command did not run.
func TestShortDeadlineAtLeader(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		network, leader, followers := newSlowCluster(t)
		for _, f := range followers {
			network.setRate(leader, f, 100_000)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := leader.Apply(ctx, eventOf(10_000)); !errors.Is(err, ErrUnknownOutcome) {
			t.Errorf("got %v, want %v", err, ErrUnknownOutcome)
		}
		if got := publish(t, leader, "t", "next"); got != 2 {
			t.Errorf("next offset: got %d, want 2", got)
		}
	})
}

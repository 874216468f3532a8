package cluster

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// cell is one name as a register that is written and read.  The input is the value that is written,
// or 0 for a read; the output is what was read.
var cell = porcupine.Model{
	Init: func() any { return 0 },
	Step: func(state, input, output any) (bool, any) {
		if input.(int) > 0 {
			return true, input
		}
		return output == state, state
	},
}

// cellHistory is what clients did with the cell.
type cellHistory struct {
	clock atomic.Int64 // logical: in simulated time, successive operations would look concurrent

	mu    sync.Mutex // guards what follows
	ops   []porcupine.Operation
	reads map[*Node]int
}

func (h *cellHistory) add(client, in, out int, call int64, known bool) {
	op := porcupine.Operation{ClientId: client, Input: in, Output: out, Call: call, Return: h.clock.Add(1)}
	if !known {
		op.Return = math.MaxInt64
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ops = append(h.ops, op)
}

func (h *cellHistory) write(ctx context.Context, t *testing.T, client, value int, n *Node) {
	call := h.clock.Add(1)
	_, err := n.Apply(ctx, fsm.Command{Kind: fsm.KindRegister, Name: "cell", URI: fmt.Sprintf("PYRO:%d@h:1", value)})
	if err != nil && !errors.Is(err, ErrUnknownOutcome) && !errors.Is(err, ErrNoLeader) {
		t.Errorf("write at %s: %v", n.ID(), err)
	}
	if !errors.Is(err, ErrNoLeader) {
		h.add(client, value, 0, call, err == nil)
	}
}

func (h *cellHistory) read(ctx context.Context, t *testing.T, client int, n *Node) {
	call := h.clock.Add(1)
	v, err := n.LeaseView(ctx)
	if err != nil {
		return
	}
	value := 0
	if e, ok := v.Entry("cell"); ok {
		if _, err := fmt.Sscanf(e.URI, "PYRO:%d@h:1", &value); err != nil {
			t.Error(err)
		}
	}
	h.add(client, 0, value, call, true)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.reads[n]++
}

// withoutUnseenWrites leaves out the writes of unknown outcome whose value nobody has read.  They can
// always be placed last, so the verdict is the same, but each would double the orders that the checker tries.
func (h *cellHistory) withoutUnseenWrites() []porcupine.Operation {
	wasRead := map[any]bool{}
	for _, op := range h.ops {
		wasRead[op.Output] = true
	}
	return slices.DeleteFunc(slices.Clone(h.ops), func(op porcupine.Operation) bool {
		return op.Return == math.MaxInt64 && !wasRead[op.Input]
	})
}

// Clients write and read by lease while leaders are cut off, depose each other without a reason and
// hand over.  The others elect as early as they can, so that the leases alone keep the old
// leader's reads from being stale.
func TestLeaseHistory(t *testing.T) {
	h := &cellHistory{reads: map[*Node]int{}}
	simulate(t, func(t *testing.T) {
		wires := make([]wire, 3)
		nodes := newCluster(t, 3, func(i int, o *Options) {
			o.cut = wires[i].down.Load
			// Pledges last 0.4 s, which is longer than an election takes.
			o.timing = &timing{election: 2 * time.Second, lease: 500 * time.Millisecond, request: time.Second, promiseTimeout: time.Second}
		})
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		var clients sync.WaitGroup
		for i, n := range nodes {
			work := func(client int, do func(ctx context.Context, i int)) {
				clients.Go(func() {
					for i := 1; ctx.Err() == nil; i++ {
						attempt, cancel := context.WithTimeout(t.Context(), quick.election)
						do(attempt, client*1_000_000+i)
						cancel()
						deadline.Sleep(ctx, time.Millisecond) // what the checker can judge in a second
					}
				})
			}
			work(2*i+1, func(ctx context.Context, value int) { h.write(ctx, t, 2*i+1, value, n) })
			work(2*i+2, func(ctx context.Context, _ int) { h.read(ctx, t, 2*i+2, n) })
		}
		hurry := func(from *Node, to *Node) { // errors are no matter: raft elects somebody in the end
			to.transport.StandForElection(t.Context(), raft.ServerID(from.ID()))
		}
		for range 2 {
			leader := leaderOf(t, nodes...)
			rest := others(nodes, leader)
			w := &wires[slices.Index(nodes, leader)]
			w.cut(leader)
			hurry(leader, rest[0])
			register(t, rest[0], "while the leader is cut off")
			w.down.Store(false)
			waitServing(t, nodes...)

			leader = leaderOf(t, nodes...)
			hurry(leader, others(nodes, leader)[1])
			waitServing(t, nodes...)
			if err := nodes[0].TransferLeadership(t.Context(), ""); err != nil {
				t.Logf("transfer: %v", err)
			}
			waitServing(t, nodes...)
		}
		stop()
		clients.Wait()
		for _, n := range nodes {
			if h.reads[n] < 10 {
				t.Errorf("%d reads at %s: that judges nothing", h.reads[n], n.ID())
			}
		}
	})
	// The timeout of the checker needs real time.
	ops := h.withoutUnseenWrites()
	t.Logf("checking %d of %d operations", len(ops), len(h.ops))
	if result := porcupine.CheckOperationsTimeout(cell, ops, time.Minute); result != porcupine.Ok {
		t.Errorf("%d reads and writes: %s, want a linearizable history", len(h.ops), result)
	}
}

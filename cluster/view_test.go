package cluster

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// A client that has written at one node reads its write at any other, if it names the revision.
func TestViewAtRevision(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes := newCluster(t, 3)
		for _, writer := range nodes {
			name := "by-" + writer.ID()
			written := register(t, writer, name)
			for _, n := range nodes {
				v, err := n.ViewAt(t.Context(), written.Revision)
				if err != nil {
					t.Fatalf("view of revision %d at %s: %v", written.Revision, n.ID(), err)
				}
				if _, ok := v.Entry(name); !ok {
					t.Errorf("view of revision %d at %s: got revision %d without %q", written.Revision, n.ID(), v.Revision(), name)
				}
			}
		}
		if v, err := nodes[0].ViewAt(t.Context(), 1<<40); err != nil || v.Revision() >= 1<<40 {
			t.Errorf("view of a revision that nobody wrote: got %v, %v, want the latest", v, err)
		}
	})
}

// A node that is cut off answers reads from its own copy for as long as the copy is known to be
// young enough.
func TestRecentViewWithoutLeader(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		wires := make([]wire, 3)
		nodes := newCluster(t, 3, func(i int, o *Options) { o.cut = wires[i].down.Load })
		register(t, nodes[1], "before")
		mustSee(t, nodes[0], "before")
		wires[0].cut(nodes[0])
		for _, read := range []struct {
			name string
			f    func(context.Context) (*fsm.View, error)
			want error
		}{
			{"at most an hour old", func(ctx context.Context) (*fsm.View, error) { return nodes[0].RecentView(ctx, time.Hour) }, nil},
			{"at most 1 ns old", func(ctx context.Context) (*fsm.View, error) { return nodes[0].RecentView(ctx, 1) }, ErrNoLeader},
			{"linearizable", nodes[0].View, ErrNoLeader},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), quick.election)
			v, err := read.f(ctx)
			cancel()
			if !errors.Is(err, read.want) {
				t.Errorf("%s: got %v, want %v", read.name, err, read.want)
			}
			if err == nil {
				if _, ok := v.Entry("before"); !ok {
					t.Errorf("%s: got a state without what was written before", read.name)
				}
			}
		}
	})
}

// While a leader has a lease it answers without asking anybody, and the voters elect nobody else.
// A transfer ends the lease first.
func TestLease(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes := newQuietCluster(t, 3) // its leases last 0.4 s
		leader := leaderOf(t, nodes...)
		term, err := leader.leadership.term()
		if err != nil {
			t.Fatal(err)
		}
		rounds := func() uint64 {
			term.readIndexer.mu.Lock()
			defer term.readIndexer.mu.Unlock()
			return term.readIndexer.asked
		}
		register(t, nodes[0], "before")
		eventually(t, "a lease that serves several reads", func() error {
			before := rounds()
			for _, n := range append(nodes, leader, leader) {
				v, err := n.LeaseView(t.Context())
				if err != nil {
					return err
				}
				if _, ok := v.Entry("before"); !ok {
					t.Errorf("read by lease at %s: got a state without what was written before", n.ID())
				}
			}
			if made := rounds() - before; made > 1 {
				return fmt.Errorf("%d rounds for five reads", made)
			}
			return nil
		})
		successor := others(nodes, leader)[0]
		if err := leader.TransferLeadership(t.Context(), successor.ID()); err != nil {
			t.Errorf("transfer while there is a lease: %v", err)
		}
		if _, ok := term.readIndexer.leased(); ok {
			t.Error("the old leader has a lease after the transfer")
		}
	})
}

// An answer that comes late confirms the round that asked, and none that began since.
func TestLateAnswerConfirmsItsOwnRound(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		answer := make(chan struct{})
		go requestServer(time.Minute, func(context.Context, transport.RequestKind, []byte) ([]byte, error) {
			<-answer
			return binary.AppendUvarint(nil, 7), nil
		}).Serve(t.Context(), there)
		c := &readIndexer{ctx: t.Context(), number: 7, timing: &calm, signal: make(chan struct{}, 1), asked: 1}
		v := &voter{line: transport.NewLine(t.Context(), here)}
		defer v.hangUp()
		c.send(v)
		if c.receive(v, time.Now().Add(hedgeAfter)) {
			t.Fatal("got an answer that was not given")
		}
		c.asked++
		close(answer)
		for round := range uint64(2) {
			if !c.askVoter(v) || v.known != round+1 {
				t.Errorf("after answer %d: round %d is confirmed", round+1, v.known)
			}
		}
	})
}

// A follower that reads what was just written does not wait for raft to tell it of the commit.
// That would take two minutes here.
func TestReadAfterWriteNeedsNoCommitTimeout(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes := newQuietCluster(t, 3, func(_ int, o *Options) {
			o.raftConfig = func(c *raft.Config) { c.CommitTimeout = time.Second }
		})
		leader := leaderOf(t, nodes...)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for i := range 100 {
			name := fmt.Sprint("new", i)
			register(t, leader, name)
			v, err := others(nodes, leader)[i%2].View(ctx)
			if err = cmp.Or(err, ctx.Err()); err != nil {
				t.Fatalf("read %d: %v", i, err)
			}
			if _, ok := v.Entry(name); !ok {
				t.Fatalf("read %d: got a state without what was written before", i)
			}
		}
	})
}

// The leader's reads go on whichever voter falls silent, and end when both have.
func TestReadsWhileVotersHang(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		for first := range 2 {
			nodes, frost := newFrozenCluster(t, 3)
			leader := leaderOf(t, nodes...)
			term, err := leader.leadership.term()
			if err != nil {
				t.Fatal(err)
			}
			read := func(when string) {
				for range 2 * measureEvery {
					if _, err := term.reads.Do(t.Context()); err != nil {
						t.Fatalf("%s: %v", when, err)
					}
				}
			}
			read("while all answer")
			frost.freeze(others(nodes, leader)[first])
			read("while one voter hangs")
			frost.freeze(others(nodes, leader)[1-first])
			ctx, cancel := context.WithTimeout(t.Context(), quick.election)
			if _, err := term.reads.Do(ctx); !errors.Is(err, errNotRun) {
				t.Errorf("while both hang: got %v, want %v", err, errNotRun)
			}
			cancel()
		}
	})
}

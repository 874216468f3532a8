package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// calm are timeouts with which a busy machine elects nobody by itself.
var calm = timing{election: 2 * time.Second, lease: 2 * time.Second, request: time.Second, promiseTimeout: time.Second}

// patient is for tests that must finish something before a request times out, or before a disk
// counts as hung.
func patient(_ int, o *Options) {
	o.timing = &timing{election: calm.election, lease: calm.lease, request: limit, promiseTimeout: calm.promiseTimeout}
}

// newQuietCluster returns a calm cluster that has written all that it writes by itself, on every
// node.
func newQuietCluster(t *testing.T, n int, change ...func(int, *Options)) []*Node {
	t.Helper()
	nodes := newCluster(t, n, append([]func(int, *Options){func(_ int, o *Options) { o.timing = &calm }}, change...)...)
	eventually(t, "all is quiet", func() error {
		leader := leaderOf(t, nodes...)
		for _, n := range nodes {
			if known, ok := leader.LocalView().Node(n.ID()); !ok || known.RaftAddress == "" {
				return fmt.Errorf("the addresses of %s are not known", n.ID())
			}
			if got, want := n.machine.index(), leader.raft.LastIndex(); got != want {
				return fmt.Errorf("%s has applied %d of %d entries", n.ID(), got, want)
			}
		}
		return nil
	})
	return nodes
}

// frost makes nodes hang: connections to them are accepted, and nothing that is sent to them or by
// them arrives.
type frost struct {
	addresses []string
	frozen    []atomic.Bool
	// at is a kind of request that freezes the node it is for.
	at atomic.Int32
}

func newFrozenCluster(t *testing.T, n int, change ...func(int, *Options)) ([]*Node, *frost) {
	t.Helper()
	f := &frost{frozen: make([]atomic.Bool, n)}
	return newQuietCluster(t, n, append(change, func(i int, o *Options) {
		if i == 0 { // no node runs yet
			f.addresses = o.Join
		}
		dial := o.network.Dial
		o.network.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := dial(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return &frozenConn{Conn: conn, frost: f, ends: [2]int{i, slices.Index(f.addresses, address)}}, nil
		}
	})...), f
}

func (f *frost) freeze(n *Node) { f.frozen[slices.Index(f.addresses, n.Address())].Store(true) }

type frozenConn struct {
	net.Conn
	frost *frost
	ends  [2]int // the nodes that dialed and were dialed, by index
}

func (c *frozenConn) Write(b []byte) (int, error) {
	to := c.ends[1]
	if at := c.frost.at.Load(); at != 0 && len(b) > transport.FrameHeaderBytes && int(binary.BigEndian.Uint32(b)) == len(b)-4 && int32(b[12]) == at {
		c.frost.frozen[to].Store(true)
	}
	if c.frost.frozen[c.ends[0]].Load() || c.frost.frozen[to].Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// A transfer to a node that is down, or hangs, is refused, and writes go on while it is down or
// hangs.
func TestTransferToSilentNode(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name             string
		keepaliveTimeout func(*frost, *Node)
		want             string
	}{
		{"down", func(_ *frost, n *Node) { n.Close() }, "does not answer"},
		{"hangs", func(f *frost, n *Node) { f.freeze(n) }, "does not answer"},
		{"hangs in the midst", func(f *frost, _ *Node) { f.at.Store(int32(requestLead)) }, "did not take over"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				nodes, f := newFrozenCluster(t, 3, patient)
				leader := leaderOf(t, nodes...)
				rest := others(nodes, leader)
				test.keepaliveTimeout(f, rest[0])
				for i, asked := range []*Node{leader, rest[1]} {
					var err error
					for term := uint64(0); term != asked.raft.CurrentTerm(); { // again if a busy machine lost its leader meanwhile
						term = asked.raft.CurrentTerm()
						err = asked.TransferLeadership(t.Context(), rest[0].ID())
					}
					if err == nil || !strings.Contains(err.Error(), test.want) && !strings.Contains(err.Error(), "does not answer") {
						t.Errorf("transfer by %s: got %v, want that the node %s", asked.ID(), err, test.want)
					}
					if errors.Is(err, ErrNoLeader) || errors.Is(err, ErrUnknownOutcome) {
						t.Errorf("transfer by %s: got %v, want that this is final", asked.ID(), err)
					}
					register(t, asked, fmt.Sprint("after", i))
				}
			})
		})
	}
}

// The best candidate hangs just when leadership is handed to it: the next one gets it.
func TestShutdownFindsLivingNode(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes, f := newFrozenCluster(t, 5)
		leader := leaderOf(t, nodes...)
		rest := others(nodes, leader)
		var asked atomic.Pointer[Node]
		f.at.Store(int32(requestLead))
		go func() { // once one is frozen the others are not
			eventually(t, "a node that hangs", func() error {
				for _, n := range rest {
					if f.frozen[slices.Index(f.addresses, n.Address())].Load() {
						f.at.Store(0)
						asked.Store(n)
						return nil
					}
				}
				return errors.New("none")
			})
		}()
		if err := leader.leadership.current.Load().transfer(t.Context(), ""); err != nil && !errors.Is(err, errNotRun) { // errNotRun means that an election came in between
			t.Errorf("transfer to the best: %v", err)
		}
		if leader.IsLeader() || asked.Load() == nil {
			t.Errorf("still leads: %t, some node hangs: %t; want another leader", leader.IsLeader(), asked.Load() != nil)
		}
	})
}

func TestTransferToNodeThatLags(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes, hang := newStuckCluster(t, 3)
		leader := leaderOf(t, nodes...)
		slow := others(nodes, leader)[0]
		hang(slow)
		for range 2 * promoteWithin {
			if _, err := leader.Apply(t.Context(), fsm.Command{Kind: fsm.KindNoop}); err != nil {
				t.Fatal(err)
			}
		}
		// On a busy machine the writes take so long that the node itself says that it hangs.
		if err := leader.TransferLeadership(t.Context(), slow.ID()); err == nil || !strings.Contains(err.Error(), "lacks") && !strings.Contains(err.Error(), "has hung") {
			t.Errorf("transfer to a node that lacks much of the log: got %v, want a refusal", err)
		}
		register(t, nodes[0], "after")
	})
}

// A node that was stopped when it was asked to lead finds the question later, when the others have
// a leader that they are content with.
func TestLateRequestToLead(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes := newQuietCluster(t, 3)
		leader := leaderOf(t, nodes...)
		follower := others(nodes, leader)[0]
		from := &transport.Hello{ID: leader.ID()}
		term := leader.raft.CurrentTerm()
		ask := func(from *transport.Hello, term, until uint64) error {
			return follower.successor.handleLead(t.Context(), from, binary.AppendUvarint(binary.AppendUvarint(nil, term), until))
		}
		in := uint64(limit.Milliseconds())
		for _, test := range []struct {
			name string
			err  error
		}{
			{"late", ask(from, term, 0)},
			{"of another term", ask(from, term-1, follower.successor.progress().clock+in)},
			{"of another node", ask(&transport.Hello{ID: "n-other"}, term, follower.successor.progress().clock+in)},
		} {
			if test.err == nil {
				t.Errorf("request to lead, %s: got nil, want a refusal", test.name)
			}
		}
		if err := ask(from, term, follower.successor.progress().clock+in); err != nil {
			t.Errorf("request to lead in time: %v", err)
		}
		if got := leaderOf(t, nodes...); got != follower {
			eventually(t, "the one who was asked leads", func() error {
				if !follower.IsLeader() {
					return errors.New("it does not")
				}
				return nil
			})
		}
	})
}

// stuckDisk lets writes to the log wait while stuck is set.
type stuckDisk struct {
	storage.Backend
	stuck *atomic.Pointer[chan struct{}]
}

func (d *stuckDisk) StoreLogs(logs []*raft.Log) error {
	if c := d.stuck.Load(); c != nil {
		<-*c
	}
	return d.Backend.StoreLogs(logs)
}

// newStuckCluster returns a cluster and a function that lets the disks of nodes hang, until the
// other function is called or the test ends.
func newStuckCluster(t *testing.T, n int, change ...func(int, *Options)) (nodes []*Node, hang func(...*Node) (free func())) {
	t.Helper()
	disks := make([]atomic.Pointer[chan struct{}], n)
	nodes = newQuietCluster(t, n, append(change, func(i int, o *Options) {
		o.disk = func(s storage.Backend) storage.Backend { return &stuckDisk{s, &disks[i]} }
	})...)
	return nodes, func(victims ...*Node) func() {
		c := make(chan struct{})
		for _, v := range victims {
			disks[slices.Index(nodes, v)].Store(&c)
		}
		var freed atomic.Bool
		free := func() {
			if freed.CompareAndSwap(false, true) {
				for _, v := range victims {
					disks[slices.Index(nodes, v)].Store(nil)
				}
				close(c)
			}
		}
		t.Cleanup(free)
		return free
	}
}

// The leader's disk hangs, and its heartbeats go on: another node leads soon, and the old one is
// not ready.
func TestLeaderWithStuckDisk(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T) {
		simulate(t, func(t *testing.T) {
			nodes, hang := newStuckCluster(t, 3)
			old := leaderOf(t, nodes...)
			rest := others(nodes, old)
			free := hang(old)
			register(t, rest[0], "meanwhile")
			mustSee(t, rest[1], "meanwhile")
			if err := old.Ready(t.Context()); err == nil {
				t.Error("ready while its disk hangs and another node leads: got nil, want an error")
			}
			free()
			waitServing(t, nodes...)
			mustSee(t, old, "meanwhile")
		})
	})
}

// The disks of the followers hang, so no node can lead that takes writes.  The leader is not ready
// until writes work again, with nobody to try one; the others answer reads.
func TestReadyWithoutWrites(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes, hang := newStuckCluster(t, 3)
		leader := leaderOf(t, nodes...)
		rest := others(nodes, leader)
		before := leader.raft.LastIndex()
		for range 20 {
			if err := leader.Ready(t.Context()); err != nil {
				t.Errorf("ready while idle: got %v, want nil", err)
			}
		}
		if got := leader.raft.LastIndex(); got != before {
			t.Errorf("20 questions to an idle leader made %d entries, want none", got-before)
		}
		free := hang(rest...)
		ctx, cancel := context.WithTimeout(t.Context(), leader.opts.timing.request)
		defer cancel()
		if _, err := leader.Apply(ctx, fsm.Command{Kind: fsm.KindNoop}); err == nil {
			t.Error("a write while a majority cannot write: got nil, want an error")
		}
		eventually(t, "the leader is not ready", func() error {
			if err := leader.Ready(t.Context()); !errors.Is(err, errNoWrites) {
				return fmt.Errorf("got %v, want %w", err, errNoWrites)
			}
			return nil
		})
		if leader.Stats().WritesWaiting == 0 {
			t.Error("stats: got that no write waits, want for how long")
		}
		for _, n := range rest {
			if err := n.Ready(t.Context()); err != nil {
				t.Errorf("follower while no writes are taken: got %v, want that it is ready for reads", err)
			}
		}
		free()
		eventually(t, "the leader is ready again", func() error { return leader.Ready(t.Context()) })
	})
}

// A node that has got its vote a moment ago can lead, though one that was cut off meanwhile has not
// heard of that.  Raft refuses to vote for a node that has no vote itself.
func TestNewVoterIsElected(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var wires [3]wire
		nodes := newQuietCluster(t, 3, func(i int, o *Options) { o.cut = wires[i].down.Load })
		leader := leaderOf(t, nodes...)
		at := slices.Index(nodes, leader)
		fresh, behind := (at+1)%3, (at+2)%3
		suffrageAt := func(n *Node) raft.ServerSuffrage {
			s, _ := n.members.server(nodes[fresh].ID())
			return s.Suffrage
		}
		if err := leader.raft.DemoteVoter(raft.ServerID(nodes[fresh].ID()), 0, time.Second).Error(); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the demotion", func() error {
			if suffrageAt(nodes[behind]) == raft.Voter {
				return errors.New("not heard of")
			}
			return nil
		})
		wires[behind].cut(nodes[behind])
		server, _ := leader.members.server(nodes[fresh].ID())
		leading, err := leader.leadership.term()
		if err != nil {
			t.Fatal(err)
		}
		if err := leading.promote(server); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the new vote", func() error {
			if suffrageAt(nodes[fresh]) != raft.Voter || nodes[fresh].raft.CommitIndex() < leader.raft.CommitIndex() {
				return errors.New("not heard of")
			}
			return nil
		})
		if suffrageAt(nodes[behind]) == raft.Voter {
			t.Fatal("the node that was cut off heard of the new vote")
		}
		wires[at].cut(leader)
		wires[behind].down.Store(false)
		register(t, nodes[fresh], "after that")
	})
}

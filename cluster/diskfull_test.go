package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// diskCluster is a cluster with the topic "news", whose disks a test can fill.
type diskCluster struct {
	t     *testing.T
	nodes []*Node
	full  map[string]*atomic.Bool // by data directory
	news  []string                // the acknowledged events
}

func newDiskCluster(t *testing.T, n int) *diskCluster {
	c := &diskCluster{t: t, full: map[string]*atomic.Bool{}}
	c.nodes = newCluster(t, n, few, func(_ int, o *Options) {
		full := new(atomic.Bool)
		c.full[o.DataDir] = full
		o.space = func(string) (size, free int64, err error) {
			if full.Load() {
				return 1 << 40, 1 << 20, nil
			}
			return 1 << 40, 1 << 39, nil
		}
	})
	apply(t, c.nodes[0], fsm.Command{Kind: fsm.KindPutTopic, Name: "news"})
	c.publish(c.nodes[0], 3)
	return c
}

// setFull returns when the node has applied its own report.
func (c *diskCluster) setFull(n *Node, full bool) {
	c.t.Helper()
	c.full[n.opts.DataDir].Store(full)
	eventually(c.t, "the report of the disk", func() error {
		if n.disk.Events.InDiskFullMode() != full {
			return errors.New("not yet")
		}
		return nil
	})
}

// publish appends events, none of which may be refused.
func (c *diskCluster) publish(at *Node, count int) {
	c.t.Helper()
	for range count {
		text := fmt.Sprint("event ", len(c.news)+1)
		publish(c.t, at, "news", text)
		c.news = append(c.news, text)
	}
}

// awaitRefusal waits until topics refuse events, or take them.
func (c *diskCluster) awaitRefusal(at *Node, refuses bool) {
	c.t.Helper()
	eventually(c.t, fmt.Sprint("a refusal of events: ", refuses), func() error {
		if node := at.LocalView().FullNode(); (node != "") != refuses {
			return fmt.Errorf("the full node is %q", node)
		}
		return nil
	})
}

// onDisk returns the content of a node's files of the topic.
func onDisk(n *Node) (content []byte) {
	paths, _ := filepath.Glob(filepath.Join(filesOf(n, "news"), "*"))
	for _, path := range paths {
		b, _ := os.ReadFile(path)
		content = append(content, b...)
	}
	return content
}

func backupOf(t *testing.T, n *Node) []byte {
	t.Helper()
	var b bytes.Buffer
	held, err := n.Hold(t.Context())
	if err == nil {
		_, err = held.WriteEvents(&b)
	}
	if err != nil {
		t.Fatalf("backup at %s: %v", n.ID(), err)
	}
	return b.Bytes()
}

func TestQuorumGoesOnBesideFullDisk(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newDiskCluster(t, 3)
		full := leaderOf(t, c.nodes...)
		rest := others(c.nodes, full)
		c.setFull(full, true)
		before := onDisk(full)
		for range 20 { // across the change of the leader
			c.publish(full, 1)
			time.Sleep(100 * time.Millisecond)
		}
		leader := leaderOf(t, c.nodes...)
		if leader == full {
			t.Fatal("the full node still leads")
		}
		if err := leader.TransferLeadership(t.Context(), full.ID()); err == nil || !strings.Contains(err.Error(), "is full") {
			t.Errorf("transfer to the full node: got %v, want a refusal", err)
		}

		// The full node serves reads and backups, also after a snapshot and a crash.
		wantEvents(t, full, "news", 1, c.news)
		takeSnapshot(t, full)
		c.publish(leader, 5)
		full.Close()
		c.publish(leader, 5)
		full = reopen(t, full)
		waitServing(t, full)
		wantEvents(t, full, "news", 1, c.news)
		if !bytes.Equal(backupOf(t, full), backupOf(t, leader)) {
			t.Error("the backup of the full node differs")
		}
		time.Sleep(2 * time.Minute) // the scrub has run
		if got := onDisk(full); !bytes.Equal(got, before) {
			t.Errorf("the events on the full disk have grown from %d to %d bytes", len(before), len(got))
		}

		c.setFull(full, false)
		waitRepaired(t, full)
		if !bytes.Equal(onDisk(full), onDisk(rest[0])) {
			t.Error("the node has not caught up")
		}
	})
}

// The full node completes Raft's quorum when another one is down.  What it has acknowledged then must
// be on its own disk, or it would be lost with the leader's.
func TestFullNodeKeepsEventsThatNoQuorumHas(t *testing.T) {
	t.Parallel()
	for _, crashes := range []bool{false, true} {
		simulate(t, func(t *testing.T) {
			c := newDiskCluster(t, 3)
			leader := leaderOf(t, c.nodes...)
			full, down := others(c.nodes, leader)[0], others(c.nodes, leader)[1]
			c.setFull(full, true)
			c.publish(leader, 3)
			time.Sleep(time.Second + time.Millisecond)
			down.Close()
			c.publish(leader, 1) // before the leader has noticed
			if crashes {
				full.Close()
				full = reopen(t, full)
			}
			if _, err := full.View(t.Context()); err != nil {
				t.Fatal(err)
			}
			takeSnapshot(t, full)

			c.awaitRefusal(leader, true)
			r, err := leader.Apply(t.Context(), fsm.Command{Kind: fsm.KindAppend, Name: "news", Events: []fsm.NewEvent{{}}})
			if r.Code != fsm.DiskFull || r.Text != full.ID() || err != nil {
				t.Errorf("an event without a quorum that has room: got %+v, %v", r, err)
			}
			for i := range 20 { // the registry goes on, and the log loses the events
				register(t, leader, fmt.Sprint("name", i))
			}
			takeSnapshot(t, full)

			leader.Close()
			down = reopen(t, down)
			waitServing(t, down, full)
			wantEvents(t, down, "news", 1, c.news)
			wantEvents(t, full, "news", 1, c.news)

			waitServing(t, reopen(t, leader))
			c.awaitRefusal(down, false)
			c.publish(down, 1)
		})
	}
}

func TestEventsNeedAQuorumWithRoom(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newDiskCluster(t, 5)
		at := c.nodes[4]
		c.setFull(c.nodes[0], true)
		c.setFull(c.nodes[1], true)
		c.publish(at, 3)
		c.nodes[0].Close()
		time.Sleep(10 * time.Second)
		c.publish(at, 3)

		c.setFull(c.nodes[2], true)
		c.awaitRefusal(at, true)
		for _, n := range c.nodes[1:] {
			wantEvents(t, n, "news", 1, c.news)
		}
		c.setFull(c.nodes[1], false)
		c.awaitRefusal(at, false)
		time.Sleep(10 * time.Second)
		c.publish(at, 3)
		wantEvents(t, c.nodes[2], "news", 1, c.news)
	})
}

// withOneNodeLackingEvents returns three nodes, of which the full one has kept events off its disk.
func withOneNodeLackingEvents(t *testing.T) (c *diskCluster, leader, full, third *Node) {
	c = newDiskCluster(t, 3)
	leader = leaderOf(t, c.nodes...)
	followers := others(c.nodes, leader)
	c.setFull(followers[0], true)
	c.publish(leader, 3)
	time.Sleep(time.Second)
	return c, leader, followers[0], followers[1]
}

// Disks of one size fill up one after the other.
func TestLastNodeWithAllEventsStaysWhenItIsFull(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c, leader, first, last := withOneNodeLackingEvents(t)
		c.setFull(last, true)
		c.setFull(leader, true)
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		if err := first.RemoveMember(ctx, leader.ID()); err != nil {
			t.Fatal(err)
		}
		leaderOf(t, first, last)
		if err := first.RemoveMember(ctx, last.ID()); err == nil || !strings.Contains(err.Error(), "has all events") {
			t.Fatalf("remove the only node with all events: got %v, want a refusal", err)
		}
	})
}

func TestLastNodeWithAllEventsStays(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c, leader, full, third := withOneNodeLackingEvents(t)
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		if err := leader.RemoveMember(ctx, third.ID()); err != nil {
			t.Fatal(err)
		}
		if err := leader.RemoveMember(ctx, leader.ID()); err == nil || !strings.Contains(err.Error(), "has all events") {
			t.Fatalf("remove the only node with all events: got %v, want a refusal", err)
		}
		c.setFull(full, false)
		waitRepaired(t, full)
		if err := full.RemoveMember(ctx, leader.ID()); err != nil {
			t.Fatal(err)
		}
		wantEvents(t, full, "news", 1, c.news)
	})
}

package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

func apply(t testing.TB, n *Node, c fsm.Command) fsm.Result {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	r, err := n.Apply(ctx, c)
	if err != nil || r.Code != fsm.OK {
		t.Fatalf("apply kind %d to %q at %s: got %+v, %v", c.Kind, c.Name, n.ID(), r, err)
	}
	return r
}

// publish appends an event whose data is text to a topic, and returns its number.
func publish(t testing.TB, n *Node, topic, text string) uint64 {
	t.Helper()
	return apply(t, n, fsm.Command{Kind: fsm.KindAppend, Name: topic, Events: []fsm.NewEvent{{Data: []byte(text)}}}).Number
}

// wantEvents checks that a node has all events of a topic from a number on, read in small pieces.
func wantEvents(t testing.TB, n *Node, topic string, from uint64, want []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	if _, err := n.View(ctx); err != nil {
		t.Fatal(err)
	}
	var got []string
	for next := from; ; {
		events, err := n.ReadEvents(ctx, topic, next, 50)
		if err != nil {
			t.Fatalf("read %q from %d at %s: %v", topic, next, n.ID(), err)
		}
		if len(events) == 0 {
			break
		}
		for _, e := range events {
			if e.Number != next {
				t.Fatalf("read %q at %s: got event %d, want %d", topic, n.ID(), e.Number, next)
			}
			got, next = append(got, string(e.Data)), next+1
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("read %q from %d at %s:\ngot  %q\nwant %q", topic, from, n.ID(), got, want)
	}
}

func TestEvents(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes := newCluster(t, 3)
		apply(t, nodes[0], fsm.Command{Kind: fsm.KindPutTopic, Name: "news"})
		var want []string
		for i := range 10 {
			text := fmt.Sprint("event ", i)
			if got := publish(t, nodes[i%3], "news", text); got != uint64(i+1) {
				t.Errorf("publish %q at %s: got number %d, want %d", text, nodes[i%3].ID(), got, i+1)
			}
			want = append(want, text)
		}
		for _, n := range nodes {
			wantEvents(t, n, "news", 1, want)
			wantEvents(t, n, "news", 7, want[6:])
			wantEvents(t, n, "news", 11, nil)
			wantEvents(t, n, "olds", 1, nil)
		}
		for i, n := range nodes {
			n.Close()
			nodes[i] = reopen(t, n)
		}
		waitServing(t, nodes...)
		publish(t, nodes[0], "news", "after the restart")
		for _, n := range nodes {
			wantEvents(t, n, "news", 1, append(want, "after the restart"))
		}
	})
}

// TestLargeEvents has a node catch up with more than one request may have.
func TestLargeEvents(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes := newCluster(t, 3)
		apply(t, nodes[0], fsm.Command{Kind: fsm.KindPutTopic, Name: "news"})
		late := others(nodes, leaderOf(t, nodes...))[0]
		late.Close()
		rest := others(nodes, late)
		var want []string
		for i := range 8 {
			want = append(want, strings.Repeat(fmt.Sprint(i), 1<<20))
			publish(t, rest[i%2], "news", want[i])
		}
		too := fsm.Command{Kind: fsm.KindAppend, Name: "news", Events: []fsm.NewEvent{{Data: make([]byte, maxEventsBytes)}}}
		if r, err := rest[0].Apply(t.Context(), too); err == nil {
			t.Errorf("event of %d bytes: got %+v, want an error", maxEventsBytes, r)
		}
		late = reopen(t, late)
		waitServing(t, late)
		for _, n := range append(rest, late) {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			events, err := n.ReadEvents(ctx, "news", 1, 100<<20)
			cancel()
			if err != nil || len(events) != len(want) {
				t.Fatalf("read at %s: got %d events, %v, want %d", n.ID(), len(events), err, len(want))
			}
			for i, e := range events {
				if string(e.Data) != want[i] {
					t.Errorf("event %d at %s: got %d bytes that begin with %q", e.Number, n.ID(), len(e.Data), e.Data[:1])
				}
			}
		}
	})
}

// few has a node keep only the last entries of the log before a snapshot.
func few(_ int, o *Options) { o.raftConfig = smallLogs }

func takeSnapshot(t testing.TB, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		if err := n.raft.Snapshot().Error(); err != nil {
			t.Fatalf("snapshot at %s: %v", n.ID(), err)
		}
	}
}

func filesOf(n *Node, topic string) string {
	t, _ := n.LocalView().Topic(topic)
	return filepath.Join(n.opts.DataDir, storage.TopicsDir, fmt.Sprintf("%016x", t.Created))
}

func waitRepaired(t testing.TB, n *Node) {
	t.Helper()
	eventually(t, "events are repaired", func() error {
		if s := n.Stats(); s.SegmentsMissing+s.SegmentsLost > 0 {
			return fmt.Errorf("missing at %s: %d segments, lost: %d", n.ID(), s.SegmentsMissing, s.SegmentsLost)
		}
		return nil
	})
}

// TestEventsAfterSnapshot has one node get a snapshot in place of the log, and another one lose its
// files.
func TestEventsAfterSnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes := newCluster(t, 3, few)
		apply(t, nodes[0], fsm.Command{Kind: fsm.KindPutTopic, Name: "news"})
		want := []string{"first"}
		publish(t, nodes[0], "news", "first")
		waitServing(t, nodes...)
		late, bare := nodes[1], nodes[2]
		late.Close()
		for i := range 10 {
			text := fmt.Sprint("event ", i)
			publish(t, nodes[0], "news", text)
			want = append(want, text)
		}
		waitServing(t, nodes[0], bare)
		takeSnapshot(t, nodes[0], bare)
		nodes[1] = reopen(t, late)
		waitServing(t, nodes...)
		wantEvents(t, nodes[1], "news", 1, want)

		lost := filesOf(bare, "news")
		bare.Close()
		if err := os.RemoveAll(lost); err != nil {
			t.Fatal(err)
		}
		publish(t, nodes[0], "news", "last")
		want = append(want, "last")
		nodes[2] = reopen(t, bare)
		waitServing(t, nodes...)
		for _, n := range nodes {
			wantEvents(t, n, "news", 1, want)
			waitRepaired(t, n)
		}
	})
}

// TestDamagedEvents flips a bit in the file of a running node.
func TestDamagedEvents(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes := newCluster(t, 3)
		apply(t, nodes[0], fsm.Command{Kind: fsm.KindPutTopic, Name: "news"})
		want := []string{"one", "two", "three"}
		for _, text := range want {
			publish(t, nodes[0], "news", text)
		}
		waitServing(t, nodes...)
		damage := func(n *Node) {
			path := filepath.Join(filesOf(n, "news"), fmt.Sprintf("%016x", 1))
			overwrite(t, path, func(b []byte) []byte { b[len(b)-1] ^= 1; return b })
		}
		damage(nodes[0])
		wantEvents(t, nodes[0], "news", 1, want)
		for _, n := range nodes {
			damage(n)
		}
		events, err := nodes[0].ReadEvents(t.Context(), "news", 3, 1)
		if !errors.Is(err, ErrEventsLost) {
			t.Errorf("read what is damaged everywhere: got %d events, %v, want %v", len(events), err, ErrEventsLost)
		}
		publish(t, nodes[0], "news", "four")
		apply(t, nodes[0], fsm.Command{Kind: fsm.KindPurge, Name: "news", Number: 4})
		for _, n := range nodes {
			wantEvents(t, n, "news", 4, []string{"four"})
		}
	})
}

// TestDamagedEventOfOnlyNode has one of three events damaged permanently.  The others must outlive the
// node.
func TestDamagedEventOfOnlyNode(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		n := newCluster(t, 1, few)[0]
		apply(t, n, fsm.Command{Kind: fsm.KindPutTopic, Name: "news"})
		for _, text := range []string{"one", "two", "three"} {
			publish(t, n, "news", text)
		}
		takeSnapshot(t, n)
		overwrite(t, filepath.Join(filesOf(n, "news"), fmt.Sprintf("%016x", 1)), func(b []byte) []byte { b[len(b)-1] ^= 1; return b })
		joined := open(t, testOptions(t, freeAddresses(t, 1)[0], 0, []string{n.Address()}))
		waitServing(t, joined)
		for _, n := range []*Node{n, joined} {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			if events, err := n.ReadEvents(ctx, "news", 1, 1<<20); err != nil || len(events) != 2 {
				t.Errorf("read at %s: got %d events, %v, want 2", n.ID(), len(events), err)
			}
			if events, err := n.ReadEvents(ctx, "news", 3, 1<<20); !errors.Is(err, ErrEventsLost) {
				t.Errorf("read the damaged event at %s: got %d events, %v, want %v", n.ID(), len(events), err, ErrEventsLost)
			}
			cancel()
		}
	})
}

// TestEventsThatCannotBeWritten makes the files of a topic impossible on one node.  It stops, as
// one does that cannot write its log.
func TestEventsThatCannotBeWritten(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes := newCluster(t, 3)
		apply(t, nodes[0], fsm.Command{Kind: fsm.KindPutTopic, Name: "news"})
		waitServing(t, nodes...)
		leader := leaderOf(t, nodes...)
		if err := os.WriteFile(filesOf(leader, "news"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		publish(t, others(nodes, leader)[0], "news", "one") // until another node leads
		ended(t, leader)
		if _, ok := errors.AsType[*fs.PathError](leader.Err()); !ok {
			t.Errorf("the node stopped with %v, want an error of the disk", leader.Err())
		}
		for _, n := range others(nodes, leader) {
			wantEvents(t, n, "news", 1, []string{"one"})
		}
	})
}

// TestVoteNeedsEvents keeps a new node from getting the events, and so from getting a vote.
func TestVoteNeedsEvents(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		n := newCluster(t, 1, few)[0]
		apply(t, n, fsm.Command{Kind: fsm.KindPutTopic, Name: "news"})
		publish(t, n, "news", "one")
		takeSnapshot(t, n)
		path := filepath.Join(filesOf(n, "news"), fmt.Sprintf("%016x", 1))
		if err := errors.Join(os.Rename(path, path+".away"), os.Mkdir(path, 0o700)); err != nil {
			t.Fatal(err)
		}
		o := testOptions(t, freeAddresses(t, 1)[0], 0, []string{n.Address()})
		joined := open(t, o)
		eventually(t, "the new node has applied the log", func() error {
			if got, want := joined.machine.index(), n.machine.index(); got < want {
				return fmt.Errorf("applied entry %d of %d", got, want)
			}
			return nil
		})
		term, err := n.leadership.term()
		if err != nil {
			t.Fatal(err)
		}
		ready := map[string]int{}
		for range 2 * promoteAfter {
			s, _ := n.members.server(joined.ID())
			if err := term.reconcile(s, ready); err != nil {
				t.Fatal(err)
			}
		}
		if s, _ := n.members.server(joined.ID()); s.Suffrage == raft.Voter {
			t.Error("the new node votes without the events")
		}
		if err := errors.Join(os.Remove(path), os.Rename(path+".away", path)); err != nil {
			t.Fatal(err)
		}
		waitServing(t, joined) // with a vote
		wantEvents(t, joined, "news", 1, []string{"one"})
	})
}

// TestFullDiskOfOneNode refuses events at all nodes, and nothing else, in the formats of the releases.
func TestFullDiskOfOneNode(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var free atomic.Int64
		free.Store(1 << 40)
		nodes := newCluster(t, 3, func(i int, o *Options) {
			o.format = new(uint8(fsm.QuorumRoomFormat - 1))
			if i == 0 {
				o.space = func(string) (int64, int64, error) { return 1 << 40, free.Load(), nil }
			}
		})
		apply(t, nodes[0], fsm.Command{Kind: fsm.KindPutTopic, Name: "news"})
		publish(t, nodes[1], "news", "one")
		await := func(code fsm.Code, text string) {
			t.Helper()
			eventually(t, fmt.Sprint("appending gives code ", code), func() error {
				r, err := nodes[1].Apply(t.Context(), fsm.Command{Kind: fsm.KindAppend, Name: "news", Events: []fsm.NewEvent{{}}})
				if err != nil || r.Code != code || r.Text != text {
					return fmt.Errorf("got %+v, %v", r, err)
				}
				return nil
			})
		}
		byID := fsm.Command{Kind: fsm.KindAppend, Name: "news", Events: []fsm.NewEvent{{ID: "stored"}}}
		byKey := fsm.Command{Kind: fsm.KindAppend, Name: "news", Events: []fsm.NewEvent{{}}, Session: "client", Sequence: 1}
		stored := map[uint64]fsm.Command{apply(t, nodes[1], byID).Number: byID, apply(t, nodes[1], byKey).Number: byKey}
		free.Store(storage.MaxReserve - 1)
		await(fsm.DiskFull, nodes[0].ID())
		for offset, c := range stored {
			if got := apply(t, nodes[1], c); got.Code != fsm.OK || got.Number != offset {
				t.Errorf("retry of event %d: got %+v", offset, got)
			}
		}
		before := nodes[1].Stats().LastIndex
		for range 20 {
			await(fsm.DiskFull, nodes[0].ID())
		}
		if got := nodes[1].Stats().LastIndex - before; got >= 10 {
			t.Errorf("20 refused events took %d log entries", got)
		}
		register(t, nodes[1], "name")
		apply(t, nodes[2], fsm.Command{Kind: fsm.KindPurge, Name: "news", Number: 2})
		free.Store(2 * storage.MaxReserve)
		await(fsm.OK, "")
	})
}

// TestLostEvents has the only node lose events, which the figures tell.
func TestLostEvents(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		n := newCluster(t, 1, few)[0]
		apply(t, n, fsm.Command{Kind: fsm.KindPutTopic, Name: "news"})
		for i := range 10 {
			publish(t, n, "news", fmt.Sprint(i))
		}
		takeSnapshot(t, n) // so that the log does not have all of them any more
		files := filesOf(n, "news")
		n.Close()
		if err := os.RemoveAll(files); err != nil {
			t.Fatal(err)
		}
		n = reopen(t, n)
		eventually(t, "the segment is lost", func() error {
			if s := n.Stats(); s.SegmentsMissing != 0 || s.SegmentsLost != 1 {
				return fmt.Errorf("%d missing, %d lost, want 0 and 1", s.SegmentsMissing, s.SegmentsLost)
			}
			return nil
		})
	})
}

// The state lists an event although the write of its file has failed.  The log has it for the next start.
func TestEventThatCannotBeWrittenIsNotLost(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		n := newCluster(t, 1)[0]
		apply(t, n, fsm.Command{Kind: fsm.KindPutTopic, Name: "news"})
		dir := filesOf(n, "news")
		if err := errors.Join(os.MkdirAll(filepath.Dir(dir), 0o700), os.Symlink("nowhere", dir)); err != nil {
			t.Fatal(err)
		}
		event := fsm.Command{Kind: fsm.KindAppend, Name: "news", Events: []fsm.NewEvent{{Data: []byte("one")}}}
		if _, err := n.Apply(t.Context(), event); err == nil {
			t.Fatal("the event was written")
		}
		<-n.Done()
		if _, err := n.ReadEvents(t.Context(), "news", 1, 1); !errors.Is(err, ErrStopped) || errors.Is(err, ErrEventsLost) {
			t.Errorf("got %v, want only %v", err, ErrStopped)
		}
	})
}

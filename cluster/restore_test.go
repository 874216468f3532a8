package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

func TestRestoredClusterGrows(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		old := newCluster(t, 3)
		register(t, old[0], "kept")
		view, err := old[2].View(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		late := register(t, old[0], "lost")

		o := testOptions(t, freeAddresses(t, 1)[0], 0, nil)
		id, err := Restore(o.DataDir, view, nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Restore(o.DataDir, view, nil); !errors.Is(err, ErrNotEmpty) {
			t.Errorf("restored twice: got %v, want %v", err, ErrNotEmpty)
		}
		first := open(t, o)
		waitServing(t, first)
		if got := (Identity{first.ID(), first.LocalView().ClusterID()}); got != id || got.Cluster == old[0].LocalView().ClusterID() {
			t.Errorf("identity: got %+v, want %+v", got, id)
		}
		mustSee(t, first, "kept")
		if _, ok := first.LocalView().Entry("lost"); ok {
			t.Error("a name that was registered after the backup is there")
		}
		// A client may have seen the revision of the name that was lost.
		if next := register(t, first, "new"); next.Revision <= late.Revision {
			t.Errorf("revision after the restore: got %d, want more than %d", next.Revision, late.Revision)
		}

		second := open(t, testOptions(t, freeAddresses(t, 1)[0], 0, []string{first.Address()}))
		waitServing(t, second)
		mustSee(t, second, "kept")
		eventually(t, "the first node's address is known to all", func() error {
			for _, n := range []*Node{first, second} {
				if got := n.members.addressOf(raft.ServerID(first.ID())); got != first.Address() {
					return fmt.Errorf("at %s: got %s, want %s", n.ID(), got, first.Address())
				}
			}
			return nil
		})
		eventually(t, "the new nodes are known, and no old ones", func() error {
			if nodes := second.LocalView().Nodes(); len(nodes) != 2 {
				return fmt.Errorf("got %+v", nodes)
			}
			return nil
		})
		// Old and new nodes meet, and nothing comes of it.
		o = old[1].opts
		old[1].Close()
		o.Listen, o.Join = old[1].Address(), []string{first.Address()}
		back := open(t, o)
		waitServing(t, back)
		if _, ok := back.LocalView().Entry("new"); ok {
			t.Error("a node of the old cluster is in the new one")
		}
	})
}

// TestRestoredEvents has a cluster go on while a backup of it is made, and purge what the backup
// has.
func TestRestoredEvents(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		old := newCluster(t, 3)
		var want []string
		for _, topic := range []string{"news", "orders"} {
			apply(t, old[0], fsm.Command{Kind: fsm.KindPutTopic, Name: topic})
		}
		for i := range 5 {
			want = append(want, fmt.Sprint("event ", i))
			publish(t, old[i%3], "news", want[i])
		}
		order := fsm.Command{Kind: fsm.KindAppend, Name: "orders", Events: []fsm.NewEvent{{ID: "order-1", Key: "book", Data: []byte("one")}}}
		apply(t, old[0], order)
		apply(t, old[0], fsm.Command{Kind: fsm.KindPutCursor, Name: "news", Cursor: &fsm.Cursor{Name: "reader", Next: 1}})
		apply(t, old[0], fsm.Command{Kind: fsm.KindAck, Name: "news", Cursor: &fsm.Cursor{Name: "reader", Acked: []fsm.Range{{First: 1, Last: 2}, {First: 4, Last: 4}}}})

		held, err := old[1].Hold(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		publish(t, old[0], "news", "late")
		apply(t, old[0], fsm.Command{Kind: fsm.KindPurge, Name: "news", Number: 7})
		apply(t, old[0], fsm.Command{Kind: fsm.KindRemoveTopics, Names: []string{"orders"}})
		waitServing(t, old...)
		var events bytes.Buffer
		if lost, err := held.WriteEvents(&events); err != nil || len(lost) > 0 {
			t.Fatalf("write events: lost %v, %v", lost, err)
		}

		broken := testOptions(t, freeAddresses(t, 1)[0], 0, nil)
		if _, err := Restore(broken.DataDir, held.View, bytes.NewReader(events.Bytes()[:events.Len()-1])); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("events that were cut off: got %v, want %v", err, io.ErrUnexpectedEOF)
		}
		if _, err := ReadStopped(broken.DataDir); !errors.Is(err, ErrNoNode) {
			t.Errorf("after that error: got %v, want %v", err, ErrNoNode)
		}

		o := testOptions(t, freeAddresses(t, 1)[0], 0, nil)
		if _, err := Restore(o.DataDir, held.View, &events); err != nil {
			t.Fatal(err)
		}
		first := open(t, o)
		waitServing(t, first)
		second := open(t, testOptions(t, freeAddresses(t, 1)[0], 0, []string{first.Address()}))
		waitServing(t, second)
		if r := apply(t, second, order); r.Number != 1 || r.Count != 0 {
			t.Errorf("an id that the topic had: got %+v, want the old event", r)
		}
		if got := publish(t, second, "news", "new"); got != 6 {
			t.Errorf("number of the next event: got %d, want 6", got)
		}
		for _, n := range []*Node{first, second} {
			wantEvents(t, n, "news", 1, append(want, "new"))
			wantEvents(t, n, "orders", 1, []string{"one"})
			waitRepaired(t, n)
			topic, _ := n.LocalView().Topic("news")
			if c, _ := topic.Cursor("reader"); c.Next != 3 || !c.IsAcked(4) || c.IsAcked(5) {
				t.Errorf("subscription at %s: got %+v", n.ID(), c)
			}
		}
		kept, err := first.ReadEvents(t.Context(), "orders", 1, 1)
		if err != nil || len(kept) != 1 || kept[0].ID != "order-1" || kept[0].Key != "book" {
			t.Errorf("the event: got %+v, %v", kept, err)
		}
	})
}

func TestRestoredNodeDoesNotServeBesideAnotherCluster(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T) {
		simulate(t, func(t *testing.T) {
			old := newCluster(t, 3)
			register(t, old[0], "kept")
			mustSee(t, old[1], "kept")
			restored := testOptions(t, freeAddresses(t, 1)[0], 0, nil)
			if _, err := Restore(restored.DataDir, old[1].LocalView(), nil); err != nil {
				t.Fatal(err)
			}
			old[1].Close()
			recovered := old[1].opts
			if _, _, err := Recover(recovered.DataDir); err != nil {
				t.Fatal(err)
			}

			for _, o := range []Options{restored, recovered} {
				nobody := freeAddresses(t, 1)[0]
				o.Join = []string{nobody, old[0].Address()}
				for range 2 { // a refused start does not count as the first
					n, err := Open(t.Context(), o)
					if err == nil {
						n.Close()
					}
					if !errors.Is(err, ErrWrongCluster) || !strings.Contains(err.Error(), old[0].Address()) {
						t.Fatalf("got %v, want %v and the address %s", err, ErrWrongCluster, old[0].Address())
					}
				}

				// A node that waits to join is no other cluster.
				fresh := open(t, testOptions(t, freeAddresses(t, 1)[0], 0, nil))
				o.Join = []string{nobody, fresh.Address()}
				n := open(t, o)
				waitServing(t, n)
				n.Close()

				o.Join = []string{old[0].Address()}
				waitServing(t, open(t, o))
			}
		})
	})
}

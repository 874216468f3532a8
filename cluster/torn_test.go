package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

func firstSegment(n *Node, topic string) string {
	return filepath.Join(filesOf(n, topic), fmt.Sprintf("%016x", 1))
}

// A follower comes back with a torn file of the right size, and gets a snapshot in place of the log.
// Nobody reads the topic.
func TestTornFileBehindSnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes := newCluster(t, 3, few)
		apply(t, nodes[0], fsm.Command{Kind: fsm.KindPutTopic, Name: "news"})
		publish(t, nodes[0], "news", "one")
		waitServing(t, nodes...)
		late := others(nodes, leaderOf(t, nodes...))[0]
		rest, path := others(nodes, late), firstSegment(late, "news")
		wantEvents(t, late, "news", 1, []string{"one"})
		late.Close()
		var want []byte
		overwrite(t, path, func(b []byte) []byte { want = b; return make([]byte, len(b)) })
		for i := range 20 {
			register(t, rest[0], fmt.Sprint("name", i))
		}
		waitServing(t, rest...)
		takeSnapshot(t, rest...)
		for i, n := range rest { // so that no leader has kept a request with the old entries
			n.Close()
			rest[i] = reopen(t, n)
		}
		waitServing(t, rest...)
		late = reopen(t, late)
		waitServing(t, late)
		waitRepaired(t, late)
		if got, err := os.ReadFile(path); !bytes.Equal(got, want) {
			t.Errorf("the node says that it has all events, and its file has %x, %v, want %x", got, err, want)
		}
	})
}

func TestEventBehindLostOne(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		n := newCluster(t, 1)[0]
		apply(t, n, fsm.Command{Kind: fsm.KindPutTopic, Name: "news"})
		for _, text := range []string{"one", "two", "six"} {
			publish(t, n, "news", text)
		}
		overwrite(t, firstSegment(n, "news"), func(b []byte) []byte { clear(b[len(b)/3 : 2*len(b)/3]); return b })
		if events, err := n.ReadEvents(t.Context(), "news", 3, 1); err != nil || len(events) != 1 || string(events[0].Data) != "six" {
			t.Errorf("read behind the lost event: got %v, %v", events, err)
		}
		if events, err := n.ReadEvents(t.Context(), "news", 2, 1); !errors.Is(err, ErrEventsLost) {
			t.Errorf("read the lost event: got %v, %v, want %v", events, err, ErrEventsLost)
		}
		eventually(t, "the lost event is listed", func() error {
			if got, want := n.LostEvents(), []LostEvents{{Topic: "news", First: 2, Last: 2}}; !slices.Equal(got, want) {
				return fmt.Errorf("got %v, want %v", got, want)
			}
			return nil
		})
	})
}

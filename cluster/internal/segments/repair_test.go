package segments

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// repairer gets what n lacks from other nodes.
func (n *node) repairer(others ...*node) *Repairer {
	r := &Repairer{
		Files: n.files, View: n.state.View, Log: slog.New(slog.DiscardHandler),
		CatchUp: func(context.Context) error { return nil },
		Ping:    func(context.Context, string) error { return nil },
	}
	byID := map[string]*Repairer{}
	for i, o := range others {
		byID[string(rune('a'+i))] = o.repairer()
	}
	r.Others = func() (ids []string) {
		for id := range byID {
			ids = append(ids, id)
		}
		return ids
	}
	r.Ask = func(_ context.Context, node string, request []byte) ([]byte, error) {
		return byID[node].Answer(request)
	}
	return r
}

func TestRepairer(t *testing.T) {
	t.Parallel()
	const size = 3 * partBytes / 2
	fresh := func() *node {
		n := newNode(t)
		n.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "t"})
		n.publish("t", 1, 3, size)
		return n
	}
	n, good, short := fresh(), fresh(), fresh()
	topic, _ := n.topic("t")
	id := ID{topic.Created, 1}
	for _, n := range []*node{n, short} {
		if err := os.Truncate(n.files.file(id), 100); err != nil {
			t.Fatal(err)
		}
	}
	r := n.repairer(short)
	if err := r.Repair(t.Context(), "t", id); !errors.Is(err, ErrLost) {
		t.Errorf("repair from a node with the same damage: got %v, want %v", err, ErrLost)
	}
	if got := len(short.files.Missing()); got != 1 {
		t.Errorf("missing at the node that was asked: got %d segments, want 1", got)
	}
	if wanted, lost := r.Missing(); wanted != 0 || lost != 1 {
		t.Errorf("segments that no node has: got %d wanted, %d lost, want only a lost one", wanted, lost)
	}
	r = n.repairer(short, good)
	if left := r.repairAll(t.Context()); left != 0 {
		t.Errorf("missing after the repair: got %d segments", left)
	}
	n.want("t", 1, 3, size)

	// A segment that was removed while it was looked at must not stay among the missing ones.
	n.apply(fsm.Command{Kind: fsm.KindPurge, Name: "t", Number: 4})
	n.files.miss(id, Span{0, 10})
	if left := r.repairAll(t.Context()); left != 0 {
		t.Errorf("missing after the removal: got %d segments", left)
	}
	if b, err := r.Answer(make([]byte, 31)); err == nil {
		t.Errorf("answer to a short request: got %d bytes", len(b))
	}
}

// A node that is full again keeps new events off its disk, so its repair of a busy topic cannot catch up.
func TestGrowingSegmentOfAFullNodeIsNotLost(t *testing.T) {
	t.Parallel()
	full, other := newNode(t), newNode(t)
	full.files.StoredElsewhere = func() bool { return true }
	if err := full.files.Spare(true); err != nil {
		t.Fatal(err)
	}
	published := 0
	publish := func() {
		published++
		full.publish("t", published, published, 10)
		other.publish("t", published, published, 10)
	}
	for _, n := range []*node{full, other} {
		n.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "t"})
	}
	publish()

	r := full.repairer(other)
	ask := r.Ask
	r.Ask = func(ctx context.Context, node string, request []byte) ([]byte, error) {
		defer publish()
		return ask(ctx, node, request)
	}
	topic, _ := full.topic("t")
	if err := r.Repair(t.Context(), "t", ID{topic.Created, 1}); errors.Is(err, ErrLost) {
		t.Errorf("got %v, although the other node has all events", err)
	}
}

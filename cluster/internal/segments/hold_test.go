package segments

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// restored returns a node with a state, and with the files that Load makes of what was written.
func restored(t *testing.T, v *fsm.View, written io.Reader) *node {
	t.Helper()
	n := newNode(t)
	var state bytes.Buffer
	if err := errors.Join(v.Persist(&state), n.state.Restore(&state), n.files.Load(written, v), n.files.Compare(v)); err != nil {
		t.Fatal(err)
	}
	return n
}

// TestHold removes events, and publishes others, after the moment of the backup.
func TestHold(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	for _, topic := range []string{"gone", "grows", "purged", "empty"} {
		n.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: topic, Limits: small})
		if topic != "empty" {
			n.publish(topic, 1, 100, 3000)
		}
	}
	r := n.repairer()
	held, v := r.Hold(), n.state.View()
	n.apply(fsm.Command{Kind: fsm.KindRemoveTopics, Names: []string{"gone"}})
	n.apply(fsm.Command{Kind: fsm.KindPurge, Name: "purged", Number: 90})
	n.publish("grows", 101, 200, 3000)
	purged, _ := n.topic("purged")
	if err := errors.Join(n.files.Delete(), n.files.Clean(n.state.View())); err != nil {
		t.Fatal(err)
	}
	var written bytes.Buffer
	if lost, err := held.Write(t.Context(), &written, v); err != nil || lost != nil {
		t.Fatalf("write: lost %v, %v", lost, err)
	}
	other := restored(t, v, &written)
	for _, topic := range []string{"gone", "grows", "purged"} {
		other.want(topic, 1, 100, 3000)
	}
	other.want("empty", 1, 0, 3000)
	if missing := other.files.Missing(); len(missing) > 0 || written.Len() > 0 {
		t.Errorf("after the restore %v are missing, and %d bytes are left", missing, written.Len())
	}

	<-n.files.Removed // the end of the backup tells whoever deletes
	if err := n.files.Delete(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(n.files.file(ID{purged.Created, 1})); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a file that was removed during the backup: got %v", err)
	}
}

// TestHoldRepairs has a node lack two segments, of which another node has one, and have a third
// damaged.
func TestHoldRepairs(t *testing.T) {
	t.Parallel()
	fresh := func() (*node, fsm.Topic, []fsm.Segment) {
		n := newNode(t)
		n.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "t", Limits: small})
		n.publish("t", 1, 100, 3000)
		topic, segments := n.topic("t")
		return n, topic, segments
	}
	n, topic, segments := fresh()
	other, _, _ := fresh()
	file := func(n *node, i int) string { return n.files.file(ID{topic.Created, segments[i].First}) }
	flip := func(path string) error {
		b, err := os.ReadFile(path)
		if err == nil {
			b[len(b)-1] ^= 1
			err = os.WriteFile(path, b, 0o600)
		}
		return err
	}
	if err := errors.Join(os.Remove(file(n, 0)), os.Remove(file(n, 1)), os.Remove(file(other, 1)), flip(file(n, 2)), flip(file(other, 2))); err != nil {
		t.Fatal(err)
	}
	var written bytes.Buffer
	lost, err := n.repairer(other).Hold().Write(t.Context(), &written, n.state.View())
	want := []Lost{{"t", segments[1].First, segments[1].Last}, {"t", segments[2].First, segments[2].Last}}
	if err != nil || !slices.Equal(lost, want) {
		t.Errorf("lost: got %v, %v, want %v", lost, err, want)
	}
	n = restored(t, n.state.View(), &written)
	if got, want := n.files.Missing(), []ID{{topic.Created, segments[1].First}}; !slices.Equal(got, want) {
		t.Errorf("missing after the restore: got %v, want %v", got, want)
	}
	if events, damage := n.files.Read(&topic, segments[2].First, 1); damage != nil || len(events) != 1 {
		t.Errorf("a good event of a damaged segment: got %d events, %v", len(events), damage)
	}
	n.want("t", int(segments[3].First), 100, 3000)
}

// TestHoldWithoutAnswer has the only node with a segment not answer.  The next backup can be
// complete.
func TestHoldWithoutAnswer(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "t"})
	n.publish("t", 1, 1, 10)
	topic, _ := n.topic("t")
	if err := os.Remove(n.files.file(ID{topic.Created, 1})); err != nil {
		t.Fatal(err)
	}
	r, silent := n.repairer(newNode(t)), errors.New("no answer")
	r.Ask = func(context.Context, string, []byte) ([]byte, error) { return nil, silent }
	if lost, err := r.Hold().Write(t.Context(), io.Discard, n.state.View()); !errors.Is(err, silent) {
		t.Errorf("got lost %v, %v, want %v", lost, err, silent)
	}
}

// TestHoldEnds has nobody take the events of a backup.
func TestHoldEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		n.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "t"})
		n.publish("t", 1, 1, 10)
		held := n.repairer().Hold()
		<-n.files.Removed
		if n.files.holds != 0 {
			t.Errorf("got %d holds, want none", n.files.holds)
		}
		if lost, err := held.Write(t.Context(), io.Discard, n.state.View()); err == nil {
			t.Errorf("write: got lost %v, want an error", lost)
		}
	})
}

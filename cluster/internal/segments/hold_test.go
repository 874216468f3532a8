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
	"time"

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

// lacking returns the repairer of a node that has lost the only file of the topic "t", which
// another node has.
func lacking(t *testing.T) (*node, *Repairer, ID) {
	t.Helper()
	n, other := newNode(t), newNode(t)
	for _, n := range []*node{n, other} {
		n.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "t"})
		n.publish("t", 1, 1, 10)
	}
	topic, _ := n.topic("t")
	id := ID{topic.Created, 1}
	if err := os.Remove(n.files.file(id)); err != nil {
		t.Fatal(err)
	}
	return n, n.repairer(other), id
}

var errSilent = errors.New("no answer")

// failRequests makes the next requests of a repairer fail, each after a second.
func failRequests(r *Repairer, count int) {
	ask := r.Ask
	r.Ask = func(ctx context.Context, node string, request []byte) ([]byte, error) {
		if count == 0 {
			return ask(ctx, node, request)
		}
		count--
		time.Sleep(time.Second)
		return nil, errSilent
	}
}

// TestHoldWithoutAnswer has the only node with a segment not answer.  The next backup can be
// complete.
func TestHoldWithoutAnswer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, r, _ := lacking(t)
		failRequests(r, 100)
		if lost, err := r.Hold().Write(t.Context(), io.Discard, n.state.View()); !errors.Is(err, errSilent) {
			t.Errorf("got lost %v, %v, want %v", lost, err, errSilent)
		}
	})
}

func TestHoldRetriesRepair(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, r, _ := lacking(t)
		failRequests(r, 2)
		var written bytes.Buffer
		if lost, err := r.Hold().Write(t.Context(), &written, n.state.View()); err != nil || lost != nil {
			t.Fatalf("got lost %v, %v, want a complete backup", lost, err)
		}
		restored(t, n.state.View(), &written).want("t", 1, 1, 10)
	})
}

// The failure of a repair must not look like a success to a caller that has only waited for it.
func TestRepairAfterFailedRepair(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, r, id := lacking(t)
		failRequests(r, 1)
		go r.Repair(t.Context(), "t", id)
		synctest.Wait()
		if err := r.Repair(t.Context(), "t", id); err != nil {
			t.Fatal(err)
		}
		n.want("t", 1, 1, 10)
	})
}

// Events that are removed before the node has fetched them are not reported as a damaged file.
func TestHoldOfRemovedEvents(t *testing.T) {
	t.Parallel()
	n, r, _ := lacking(t)
	held, v := r.Hold(), n.state.View()
	n.apply(fsm.Command{Kind: fsm.KindRemoveTopics, Names: []string{"t"}})
	if lost, err := held.Write(t.Context(), io.Discard, v); !errors.Is(err, ErrRemoved) {
		t.Errorf("got lost %v, %v, want %v", lost, err, ErrRemoved)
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

package broker

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
)

// batchEvents are events of two publishers, of which some can share a run.
func batchEvents() []*routed {
	var list []*routed
	add := func(publisher byte, sequence uint64, second int64, topic string, serializer uint8, payload string) {
		list = append(list, newRouted(protocol.Event{Topic: topic, Time: time.Unix(second, 5), Publisher: protocol.PublisherID{publisher}, Sequence: sequence,
			Serializer: serializer, Payload: []byte(payload)}))
	}
	add(1, 7, 1, "a", 4, "one")
	add(1, 8, 1, "a", 4, "")
	add(1, 9, 1, "a", 4, string(bytes.Repeat([]byte("x"), 300)))
	add(1, 11, 1, "a", 4, "after a gap")
	add(1, 12, 2, "a", 4, "later")
	add(1, 13, 2, "b", 4, "another topic")
	add(1, 14, 2, "b", 1, "another serializer")
	add(2, 15, 2, "b", 1, "another publisher")
	add(2, 16, 2, "b", 1, "the same again")
	return list
}

func readAll(b *protocol.Batch) (list []protocol.Event, err error) {
	for !b.IsEmpty() {
		e, err := b.Next()
		if err != nil {
			return list, err
		}
		list = append(list, e)
	}
	return list, nil
}

func TestBatch(t *testing.T) {
	t.Parallel()
	sent := batchEvents()
	encoded := appendRuns(protocol.AppendBatchHeader(nil, protocol.StreamOpen, 3, "why"), sent)
	b, err := protocol.ParseBatch(encoded)
	if err != nil || b.Status != protocol.StreamOpen || b.Lost != 3 || b.Reason != "why" {
		t.Fatalf("got %+v, %v", b, err)
	}
	got, err := readAll(&b)
	if err != nil {
		t.Fatal(err)
	}
	var want []protocol.Event
	for _, e := range sent {
		want = append(want, e.Event)
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
	if single := appendRuns(nil, sent[:3]); len(single) > 3*len(sent[0].Append(nil))+300 || bytes.Count(single, sent[0].Publisher[:]) != 1 {
		t.Errorf("a run of 3 events has %d bytes, and its publisher %d times", len(single), bytes.Count(single, sent[0].Publisher[:]))
	}
	// Cut anywhere, it has no events but those that are whole.
	for n := range encoded {
		b, err := protocol.ParseBatch(encoded[:n])
		if err != nil {
			continue
		}
		some, err := readAll(&b)
		if len(some) >= len(want) || fmt.Sprint(some) != fmt.Sprint(want[:len(some)]) {
			t.Errorf("cut at %d: got %v", n, some)
		}
		if !b.IsEmpty() || err != nil && !errors.Is(err, protocol.ErrMalformed) {
			t.Errorf("cut at %d: not empty after %v", n, err)
		}
	}
}

// TestRoutedKeepsNothing has an event whose message came in a large call.
func TestRoutedKeepsNothing(t *testing.T) {
	t.Parallel()
	call := bytes.Repeat([]byte("x"), 1<<16)
	e := newRouted(protocol.Event{Topic: "a", Payload: call[100:200]})
	call[150] = 'y'
	if !bytes.Equal(e.Payload, bytes.Repeat([]byte("x"), 100)) || !bytes.HasSuffix(e.messages, e.Payload) {
		t.Errorf("the event changed with the call that it came in: %q", e.Payload)
	}
}

// FuzzBatch takes apart what a node might answer, and holds what can be taken apart to being the
// same when it is put together again.
func FuzzBatch(f *testing.F) {
	f.Add(appendRuns(protocol.AppendBatchHeader(nil, protocol.StreamCut, 3, "why"), batchEvents()))
	f.Fuzz(func(t *testing.T, body []byte) {
		b, err := protocol.ParseBatch(body)
		if err != nil {
			return
		}
		head := b
		first, err := readAll(&b)
		if len(first) > len(body) {
			t.Fatalf("%d events out of %d bytes", len(first), len(body))
		}
		if err != nil {
			return
		}
		var list []*routed
		for _, e := range first {
			list = append(list, newRouted(e))
		}
		again, err := protocol.ParseBatch(appendRuns(protocol.AppendBatchHeader(nil, head.Status, head.Lost, head.Reason), list))
		if err != nil {
			t.Fatal(err)
		}
		second, err := readAll(&again)
		if err != nil || fmt.Sprint(first) != fmt.Sprint(second) {
			t.Errorf("got %v, %v\nwant %v", second, err, first)
		}
	})
}

package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/segments"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// maxBorrowBytes limits the events in one reply, so that it fits a frame.  The first event is always
// sent, whatever its size.
const maxBorrowBytes = 1 << 20

// borrowEvents reads events from another node, because this node's disk was too full to store them.
// It returns at least one event, and none that this node has not applied yet.
func (n *Node) borrowEvents(ctx context.Context, node, topic string, from uint64, maxBytes int) (events []fsm.Event, err error) {
	v := n.LocalView()
	t, _ := v.Topic(topic)
	var request []byte
	for _, number := range []uint64{v.Revision(), t.Created, from, uint64(max(maxBytes, 1))} {
		request = binary.AppendUvarint(request, number)
	}
	answer, err := n.askForCopies(ctx, node, requestBorrow, append(request, topic...))
	if err != nil {
		return nil, err
	}
	for len(answer) > 0 {
		e, size, err := fsm.ParseEvent(answer)
		if size == 0 {
			return nil, errors.Join(errors.New("cluster: malformed events"), err)
		}
		if e.Number <= t.Last {
			events = append(events, e)
		}
		answer = answer[size:]
	}
	if len(events) == 0 {
		return nil, segments.ErrRemoved // this node is about to apply the removal too
	}
	return events, nil
}

// handleBorrow answers [Node.borrowEvents] from this node's own files.
func (n *Node) handleBorrow(ctx context.Context, asker *transport.Hello, request []byte) (answer []byte, err error) {
	if err := n.checkGetsEvents(asker); err != nil {
		return nil, err
	}
	r := transport.NewReader(request)
	revision, created, from, maxBytes, topic := r.Uint(), r.Uint(), r.Uint(), r.Uint(), string(r.Rest())
	if err := r.Err(); err != nil {
		return nil, err
	}
	v, err := n.machine.next(ctx, max(revision, 1)-1)
	if err != nil {
		return nil, err
	}
	t, ok := v.Topic(topic)
	if !ok || t.Created != created {
		return nil, segments.ErrRemoved
	}
	events, damage := n.disk.Events.Read(&t, from, int(min(maxBytes, maxBorrowBytes)))
	if damage != nil {
		return nil, fmt.Errorf("%w: %v", segments.ErrMissing, damage)
	}
	for i := range events {
		longer := fsm.AppendEvent(answer, &events[i])
		if i > 0 && len(longer) > maxBorrowBytes {
			break
		}
		answer = longer
	}
	return answer, nil
}

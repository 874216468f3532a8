package broker

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// peerVersion is the version of the messages between nodes.
const peerVersion = 1

const maxBlocked = 64 // patterns per reply

// peerBatch is a batch between nodes:
//
//	1 byte   peerVersion
//	16 bytes incarnation of the sender
//	uvarint  number of the batch, which is handled once
//	uvarint  events lost before
//	         interest
//	uvarint  count of items, each of them as outboundRun.appendNext writes it
type peerBatch struct {
	incarnation protocol.PublisherID
	number      uint64
	lost        uint64
	interest    remoteInterest
	items       []peerItem
}

// peerItem holds the events of one item, or of several that form a run.
type peerItem struct {
	event     *routed
	streams   bool
	continued bool
	targets   []string
}

func parsePeerBatch(body []byte) (*peerBatch, error) {
	r := varint.NewReader(body, protocol.ErrMalformed)
	if v := r.Byte(); v != peerVersion {
		return nil, fmt.Errorf("%w: version %d", protocol.ErrMalformed, v)
	}
	in := &peerBatch{incarnation: protocol.ReadPublisher(r), number: r.Uint(), lost: r.Uint()}
	if err := in.interest.parse(r); err != nil {
		return nil, err
	}
	var run eventRun
	for range r.Uint() {
		flags := r.Byte()
		item := peerItem{streams: flags&itemStreams != 0, continued: flags&itemContinued != 0, targets: readTargets(r)}
		e := protocol.ReadEvent(r)
		if r.Err() != nil {
			return nil, r.Err()
		}
		if flags != itemStreams || len(item.targets) > 0 {
			in.add(run.end())
			item.event = newRouted(e)
			in.items = append(in.items, item)
			continue
		}
		if !run.takes(&e) {
			in.add(run.end())
		}
		run.add(e)
	}
	in.add(run.end())
	return in, r.End()
}

// add adds events for streams, if there are any.
func (in *peerBatch) add(e *routed) {
	if e != nil {
		in.items = append(in.items, peerItem{event: e, streams: true})
	}
}

func readTargets(r *varint.Reader) (list []string) {
	n := r.Uint()
	if n > maxTargets {
		r.Fail()
	}
	for range n {
		if r.Err() != nil {
			break
		}
		list = append(list, r.Text(maxURIBytes))
	}
	return list
}

// eventRun merges consecutive single events into a run.
type eventRun struct {
	first    protocol.Event
	messages []protocol.Submission
	bytes    int
}

// takes reports whether e can be the next event of the run.
func (x *eventRun) takes(e *protocol.Event) bool {
	return len(x.messages) > 0 && x.bytes < protocol.BatchBytes && e.Sequence == x.first.Sequence+uint64(len(x.messages)) &&
		e.Publisher == x.first.Publisher && e.Time == x.first.Time && e.Topic == x.first.Topic && e.Serializer == x.first.Serializer
}

func (x *eventRun) add(e protocol.Event) {
	if len(x.messages) == 0 {
		x.first = e
	}
	x.messages = append(x.messages, protocol.Submission{Topic: e.Topic, Serializer: e.Serializer, Payload: e.Payload})
	x.bytes += len(e.Payload)
}

// end returns the run, or nil if it is empty, and begins a new one.
func (x *eventRun) end() *routed {
	if len(x.messages) == 0 {
		return nil
	}
	e := newRun(x.first.Topic, x.messages).numbered(x.first.Publisher, x.first.Sequence, x.first.Time)
	x.messages, x.bytes = x.messages[:0], 0
	return e
}

// peerAnswer is the reply to a peerBatch:
//
//	1 byte   peerVersion
//	uvarint  version of the sender's interest that is held
//	uvarint  version of the subscribers that is known
//	uvarint  count of patterns for which publishers have to wait, each of them: string
type peerAnswer struct {
	interest    uint64
	subscribers uint64
	blocked     []topic.Pattern
}

func (a *peerAnswer) append(b []byte) []byte {
	b = append(b, peerVersion)
	b = binary.AppendUvarint(b, a.interest)
	b = binary.AppendUvarint(b, a.subscribers)
	b = binary.AppendUvarint(b, uint64(len(a.blocked)))
	for _, p := range a.blocked {
		b = varint.AppendBytes(b, p.String())
	}
	return b
}

func parsePeerAnswer(body []byte) (peerAnswer, error) {
	r := varint.NewReader(body, protocol.ErrMalformed)
	if v := r.Byte(); v != peerVersion {
		return peerAnswer{}, fmt.Errorf("%w: version %d", protocol.ErrMalformed, v)
	}
	a := peerAnswer{interest: r.Uint(), subscribers: r.Uint()}
	for range min(r.Uint(), maxBlocked) {
		p, err := topic.FromString(r.Text(topic.MaxPatternBytes))
		if err != nil || r.Err() != nil {
			return peerAnswer{}, errors.Join(err, r.Err())
		}
		a.blocked = append(a.blocked, p)
	}
	return a, r.End()
}

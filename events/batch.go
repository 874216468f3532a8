package events

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/varint"
)

// A batch is what a client reads from its stream:
//
//	1 byte   batchVersion
//	1 byte   batchStatus
//	uvarint  events lost before these, as far as the node knows
//	string   why the stream ended, empty while it goes on
//	         runs
//
// A run is events that have all in common but their messages, and whose numbers follow each other,
// as those of one call mostly do:
//
//	16 bytes publisher
//	uvarint  sequence of the first
//	varint   time, nanoseconds since 1970
//	string   topic: uvarint length, bytes
//	1 byte   serializer of the messages
//	uvarint  count of messages, at least 1
//	         messages, each of them: uvarint length, bytes
const batchVersion = 1

// batchStatus says how a stream goes on.
type batchStatus uint8

const (
	streamOpen   batchStatus = 0
	streamGone   batchStatus = 1 // the node does not have it, or ends: subscribe anew, elsewhere
	streamCut    batchStatus = 2 // ended by the policy Disconnect
	maxEndReason             = 200
)

func appendBatchHeader(b []byte, status batchStatus, lost uint64, reason string) []byte {
	b = append(b, batchVersion, byte(status))
	b = binary.AppendUvarint(b, lost)
	return varint.AppendBytes(b, reason[:min(len(reason), maxEndReason)])
}

// appendRuns appends events to a batch, in as few runs as possible.
func appendRuns(b []byte, events []*routed) []byte {
	for len(events) > 0 {
		parts, count := 1, events[0].count
		for parts < len(events) && events[parts-1].isFollowedBy(events[parts]) {
			count += events[parts].count
			parts++
		}
		b = binary.AppendUvarint(events[0].appendHead(b), uint64(count))
		for _, e := range events[:parts] {
			b = append(b, e.messages...)
		}
		events = events[parts:]
	}
	return b
}

// batch is a batch whose events are still to be read.
type batch struct {
	status batchStatus
	lost   uint64
	reason string

	runs []byte
	at   int    // where in runs the next message or run begins
	left uint64 // messages of the current run that are still to be read
	like Event  // the next event of the current run, without its message
}

func parseBatch(b []byte) (batch, error) {
	r := varint.NewReader(b, errMalformed)
	if v := r.Byte(); v != batchVersion && r.Err() == nil {
		return batch{}, fmt.Errorf("%w: version %d", errMalformed, v)
	}
	out := batch{status: batchStatus(r.Byte()), lost: r.Uint(), reason: r.Text(maxEndReason)}
	out.runs = r.Rest()
	return out, r.Err()
}

// isEmpty reports whether all events of the batch have been read.
func (b *batch) isEmpty() bool { return b.at == len(b.runs) }

// next returns the next event. Its payload is a part of the bytes that were parsed. After an error
// the batch is empty.
func (b *batch) next() (e Event, err error) {
	if b.left == 0 {
		if err := b.nextRun(); err != nil {
			return Event{}, err
		}
	}
	if !b.nextOfRun(&e) {
		return Event{}, b.malformed()
	}
	return e, nil
}

// nextOfRun stores the next event of the current run in e, and reports whether there was a whole
// one.
func (b *batch) nextOfRun(e *Event) bool {
	message, end := cutMessage(b.runs, b.at)
	if message == nil || b.left > 1 && end == len(b.runs) {
		return false
	}
	*e = b.like
	e.payload = message
	b.like.sequence++
	b.left--
	b.at = end
	return true
}

// cutMessage returns the message that begins, with its length, at b[at], and where it ends; nil if
// it is not whole or too long.
func cutMessage(b []byte, at int) (message []byte, end int) {
	var n uint64
	var width int
	if head := b[at:]; len(head) >= 2 && head[0] >= 0x80 && head[1] < 0x80 { // up to 16 KiB, without a loop
		n, width = uint64(head[0]&0x7f)|uint64(head[1])<<7, 2
	} else {
		n, width = binary.Uvarint(head)
	}
	start := at + width
	if width <= 0 || n > MaxEventBytes || n > uint64(len(b)-start) {
		return nil, at
	}
	end = start + int(n)
	return b[start:end:end], end
}

// nextRun reads the head of the next run.
func (b *batch) nextRun() error {
	r := varint.NewReader(b.runs[b.at:], errMalformed)
	e := Event{publisher: readPublisher(r), sequence: r.Uint()}
	e.Time = time.Unix(0, r.Int())
	if raw := r.BytesMax(maxTopicBytes); string(raw) == b.like.Topic { // saves the memory of a copy
		e.Topic = b.like.Topic
	} else {
		e.Topic = string(raw)
	}
	e.serializer = r.Byte()
	b.left = r.Uint()
	if r.Err() != nil || b.left == 0 || b.left > uint64(r.Len()) {
		return b.malformed()
	}
	b.like, b.at = e, len(b.runs)-r.Len()
	return nil
}

func (b *batch) malformed() error {
	b.at, b.left = len(b.runs), 0
	return errMalformed
}

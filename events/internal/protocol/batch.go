package protocol

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// A batch is the reply to read_stream:
//
//	1 byte   batchVersion
//	1 byte   BatchStatus
//	uvarint  events lost before these, as far as the node knows
//	string   why the stream ended, empty while it goes on
//	         runs
//
// A run holds events that differ only in their messages and have consecutive sequence numbers, as
// those of one call mostly do:
//
//	16 bytes publisher
//	uvarint  sequence of the first
//	varint   time, nanoseconds since 1970
//	string   topic: uvarint length, bytes
//	1 byte   serializer of the messages
//	uvarint  count of messages, at least 1
//	         messages, each of them: uvarint length, bytes
const batchVersion = 1

// BatchStatus says whether a stream continues.
type BatchStatus uint8

const (
	StreamOpen   BatchStatus = 0
	StreamGone   BatchStatus = 1   // the node does not know it, or is shutting down: subscribe again elsewhere
	StreamCut    BatchStatus = 2   // ended by the policy Disconnect
	MaxEndReason             = 200 // bytes
)

// AppendBatchHeader encodes the part of a batch that precedes its runs.
func AppendBatchHeader(b []byte, status BatchStatus, lost uint64, reason string) []byte {
	b = append(b, batchVersion, byte(status))
	b = binary.AppendUvarint(b, lost)
	return varint.AppendBytes(b, reason[:min(len(reason), MaxEndReason)])
}

// Batch decodes the events of a batch one at a time.
type Batch struct {
	Status BatchStatus
	Lost   uint64
	Reason string

	runs []byte
	at   int    // position in runs of the next message or run
	Left uint64 // unread messages of the current run
	Head Event  // the next event of the current run, without its message
}

// ParseBatch decodes the header of a batch. The result aliases b.
func ParseBatch(b []byte) (Batch, error) {
	r := varint.NewReader(b, ErrMalformed)
	if v := r.Byte(); v != batchVersion && r.Err() == nil {
		return Batch{}, fmt.Errorf("%w: version %d", ErrMalformed, v)
	}
	out := Batch{Status: BatchStatus(r.Byte()), Lost: r.Uint(), Reason: r.Text(MaxEndReason)}
	out.runs = r.Rest()
	return out, r.Err()
}

// IsEmpty reports whether all events of the batch have been read.
func (b *Batch) IsEmpty() bool { return b.at == len(b.runs) }

// Next returns the next event, whose payload aliases the parsed bytes. After an error the batch is
// empty.
func (b *Batch) Next() (e Event, err error) {
	if b.Left == 0 {
		if err := b.NextRun(); err != nil {
			return Event{}, err
		}
	}
	e = b.Head
	e.Payload = b.NextMessage()
	if e.Payload == nil {
		return Event{}, b.malformed()
	}
	return e, nil
}

// NextMessage returns the next message of the current run, or nil if it is truncated. Left must not
// be zero.
func (b *Batch) NextMessage() []byte {
	message, end := CutMessage(b.runs, b.at)
	if message == nil || (b.Left > 1 && end == len(b.runs)) {
		return nil
	}
	b.Head.Sequence++
	b.Left--
	b.at = end
	return message
}

// CutMessage returns the length-prefixed message at b[at], and the position after it. The message
// is nil if it is truncated or too long.
func CutMessage(b []byte, at int) (message []byte, end int) {
	var n uint64
	var width int
	if head := b[at:]; len(head) >= 2 && head[0] >= 0x80 && head[1] < 0x80 { // fast path for a two-byte length, up to 16 KiB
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

// NextRun decodes the head of the next run into Head and Left.
func (b *Batch) NextRun() error {
	r := varint.NewReader(b.runs[b.at:], ErrMalformed)
	e := Event{Publisher: ReadPublisher(r), Sequence: r.Uint()}
	e.Time = time.Unix(0, r.Int())
	if raw := r.BytesMax(topic.MaxBytes); string(raw) == b.Head.Topic { // saves an allocation
		e.Topic = b.Head.Topic
	} else {
		e.Topic = string(raw)
	}
	e.Serializer = r.Byte()
	b.Left = r.Uint()
	if r.Err() != nil || b.Left == 0 || b.Left > uint64(r.Len()) {
		return b.malformed()
	}
	b.Head, b.at = e, len(b.runs)-r.Len()
	return nil
}

func (b *Batch) malformed() error {
	b.at, b.Left = len(b.runs), 0
	return ErrMalformed
}

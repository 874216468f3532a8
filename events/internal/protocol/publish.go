package protocol

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// Submission is an event as a publisher sends it.
type Submission struct {
	Topic      string
	Serializer uint8
	Payload    []byte
	data       []byte // Serializer and Payload in one piece, or nil
}

// NewSubmission encodes a message. Copies of the result, one for each topic, share its memory.
func NewSubmission(s python.Serializer, message any) (Submission, error) {
	data, err := s.AppendValue([]byte{s.ID()}, message)
	if err != nil {
		return Submission{}, err
	}
	return Submission{Serializer: s.ID(), Payload: data[1:], data: data}, nil
}

// Data returns the message as [AppendData] encodes it. It never aliases the buffer of a request.
func (e *Submission) Data() []byte {
	if e.data != nil {
		return e.data
	}
	return append([]byte{e.Serializer}, e.Payload...)
}

// messageLengthBytes is the space reserved for the length of a message before it is encoded. See
// [PutUvarint].
const messageLengthBytes = 3

// AppendSubmission encodes one event of publish_events. The node fills in the publisher, sequence
// number and time. On error, b is returned unchanged.
func AppendSubmission(b []byte, topic string, s python.Serializer, message any) ([]byte, error) {
	e := Event{Topic: topic, Serializer: s.ID(), Time: time.Unix(0, 0)}
	if payload, ok := message.([]byte); ok && len(payload)+5 <= MaxEventBytes { // fast path: bytes bypass the serializer
		return appendBin(e.AppendHead(b), payload), nil
	}
	head := e.AppendHead(b)
	start := len(head) + messageLengthBytes
	encoded, err := s.AppendValue(append(head, make([]byte, messageLengthBytes)...), message)
	if err != nil {
		return b, fmt.Errorf("events: message for topic %q: %w", topic, err)
	}
	n := len(encoded) - start
	if n > MaxEventBytes {
		return b, fmt.Errorf("events: message of %d bytes for topic %q: want at most %d (Append takes %d, for durable topics)",
			n, topic, MaxEventBytes, MaxDurableBytes)
	}
	PutUvarint(encoded[len(head):start], uint64(n))
	return encoded, nil
}

// appendBin appends p as a length-prefixed MessagePack bin value, bypassing the serializer.
func appendBin(b, p []byte) []byte {
	var head [5]byte
	h := head[:0]
	switch n := len(p); {
	case n <= 0xff:
		h = append(h, 0xc4, byte(n))
	case n <= 0xffff:
		h = binary.BigEndian.AppendUint16(append(h, 0xc5), uint16(n))
	default:
		h = binary.BigEndian.AppendUint32(append(h, 0xc6), uint32(n))
	}
	b = binary.AppendUvarint(b, uint64(len(h)+len(p)))
	return append(append(b, h...), p...)
}

// ParseSubmissions decodes and validates what [AppendSubmission] wrote. The payloads alias encoded.
func ParseSubmissions(encoded []byte) (events []Submission, err error) {
	r := varint.NewReader(encoded, ErrMalformed)
	var e Submission
	var head []byte // encoded head of e; most events repeat the previous one
	for r.More() {
		if len(events) == MaxPublishEvents {
			return nil, python.ValueError.New("more than %d events", MaxPublishEvents)
		}
		if start := encoded[len(encoded)-r.Len():]; head != nil && bytes.HasPrefix(start, head) {
			r.Take(len(head))
		} else if e, err = parseSubmissionHead(r); err != nil {
			return nil, err
		} else {
			head = start[:len(start)-r.Len()]
		}
		payload := r.BytesMax(MaxEventBytes)
		if r.Err() != nil {
			return nil, r.Err()
		}
		if events == nil {
			events = make([]Submission, 0, min(len(encoded)/(len(encoded)-r.Len())+1, MaxPublishEvents))
		}
		events = append(events, Submission{Topic: e.Topic, Serializer: e.Serializer, Payload: payload})
	}
	return events, nil
}

// parseSubmissionHead decodes the fields that precede the message.
func parseSubmissionHead(r *varint.Reader) (Submission, error) {
	ReadPublisher(r)
	r.Uint()
	r.Int()
	e := Submission{Topic: r.Text(topic.MaxBytes), Serializer: r.Byte()}
	if r.Err() != nil {
		return e, r.Err()
	}
	if _, ok := python.SerializerByID(e.Serializer); !ok {
		return e, python.ValueError.New("message in unknown serializer %d", e.Serializer)
	}
	return e, topic.Check(e.Topic)
}

// AppendResult is the outcome of a call's events for one topic that is durable, or that the ACL
// denies.
type AppendResult struct {
	Topic string `pyro:"topic"` // case-folded
	Count int    `pyro:"count"` // events
	// Code and Text come from the [fsm.Result]. They are zero if the events are committed.
	Code fsm.Code `pyro:"code"`
	Text string   `pyro:"text"`
	// Unsure means that the outcome is unknown. The publisher can confirm it at any node.
	Unsure bool `pyro:"unsure"`
	// Denied is the ACL's reason for denying the topic, which need not be durable.
	Denied string `pyro:"denied"`
}

// Err returns why the topic rejected the events, or nil.
func (k *AppendResult) Err() error {
	if k.Denied != "" {
		return python.PermissionError.New("%s", k.Denied)
	}
	return Refusal(k.Topic, fsm.Result{Code: k.Code, Text: k.Text})
}

// OK reports whether the events are committed.
func (k *AppendResult) OK() bool { return k.Code == fsm.OK && !k.Unsure && k.Denied == "" }

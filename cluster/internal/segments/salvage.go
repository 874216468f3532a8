package segments

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// salvage gets what a segment lacks from another node, whose copy may be damaged, too.  It assembles
// the segment in memory.  Unless the result matches the checksum in the state, only valid events are
// written, and only into the file's gaps.  So the last good copy of an event is never overwritten.
func (r *Repairer) salvage(ctx context.Context, from, topic string, id ID) error {
	s, ok := segmentOf(r.View(), topic, id)
	if !ok {
		return nil
	}
	b := make([]byte, s.Bytes)
	if _, err := r.Files.readAt(id, b, 0); err != nil {
		return fmt.Errorf("segments: %w", err)
	}
	gaps := findGaps(b, &s)
	wanted := gaps
	if len(gaps) == 0 {
		wanted = []gap{{Span: Span{0, s.Bytes}}}
	}
	failed := r.download(ctx, from, topic, id, wanted, b)
	var still []gap
	if crc32.Checksum(b, castagnoli) != s.Sum {
		wanted, still = gaps, findGaps(b, &s)
	}
	for _, g := range wanted {
		for _, p := range g.without(still) {
			if err := r.Files.Fill(id, p.From, b[p.From:p.To]); err != nil {
				return err
			}
		}
	}
	return failed
}

// download copies parts of another node's segment into b.  After [ErrMissing] b has whatever that
// node has of them.
func (r *Repairer) download(ctx context.Context, from, topic string, id ID, parts []gap, b []byte) (missing error) {
	for _, g := range parts {
		for at := g.From; at < g.To; at += partBytes {
			q := request{id, Span{at, min(at+partBytes, g.To)}, topic, false}
			err := r.ask(ctx, from, q, b)
			if errors.Is(err, ErrMissing) {
				missing, q.damaged = err, true
				if err = r.ask(ctx, from, q, b); ctx.Err() == nil {
					continue // the repair can go on without the peer's damaged copy
				}
			}
			if err != nil {
				return err
			}
		}
	}
	return missing
}

// request asks for a part of a segment.  It is four numbers of 8 bytes, big endian (topic, segment,
// from, to), and the name of the topic.
type request struct {
	ID
	Span
	name string
	// damaged asks for the bytes even if some are known to be wrong.  It is encoded as damagedBit in
	// From.
	damaged bool
}

const (
	requestFixed = 4 * 8
	damagedBit   = 1 << 63
)

func (q request) encode() (b []byte) {
	if q.damaged {
		q.From |= damagedBit
	}
	for _, n := range []uint64{q.Topic, q.Segment, q.From, q.To} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return append(b, q.name...)
}

func parseRequest(b []byte) (q request, err error) {
	if len(b) < requestFixed {
		return q, fmt.Errorf("segments: request of %d bytes", len(b))
	}
	for i, n := range []*uint64{&q.Topic, &q.Segment, &q.From, &q.To} {
		*n = binary.BigEndian.Uint64(b[8*i:])
	}
	q.name = string(b[requestFixed:])
	q.damaged = q.From&damagedBit != 0
	q.From &^= damagedBit
	if q.From > q.To || q.To-q.From > partBytes {
		return q, fmt.Errorf("segments: request for bytes %d to %d", q.From, q.To)
	}
	return q, nil
}

// ask sends q to another node, and copies the reply into segment at the requested offset.
func (r *Repairer) ask(ctx context.Context, from string, q request, segment []byte) error {
	b, err := r.Ask(ctx, from, q.encode())
	if err != nil {
		return err
	}
	if uint64(len(b)) != q.To-q.From {
		return fmt.Errorf("segments: %d bytes of events, want %d", len(b), q.To-q.From)
	}
	copy(segment[q.From:], b)
	return nil
}

// Answer returns the part of a segment that another node has asked for.
func (r *Repairer) Answer(encoded []byte) ([]byte, error) {
	q, err := parseRequest(encoded)
	if err != nil {
		return nil, err
	}
	v := r.View()
	// Settle first, or the other node might conclude that pending events are lost.
	if err := r.Files.Settle(); err != nil {
		return nil, err
	}
	s, ok := segmentOf(v, q.name, q.ID)
	switch {
	case isGone(v, q.name, q.ID):
		return nil, ErrRemoved
	case !ok || s.Bytes < q.To:
		return nil, errors.New("segments: this node has not applied the events yet")
	case q.damaged:
		b := make([]byte, q.To-q.From)
		n, err := r.Files.readAt(q.ID, b, q.From)
		if n == 0 && err == nil {
			return nil, ErrMissing
		}
		return b, err
	}
	b, err := r.Files.Part(q.ID, q.Span)
	if errors.Is(err, io.EOF) { // the local file is truncated
		if _, err := r.Files.Check(q.ID, &s); err != nil {
			return nil, err
		}
		return nil, ErrMissing
	}
	return b, err
}

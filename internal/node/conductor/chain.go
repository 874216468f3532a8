package conductor

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// An object with tables (pc.Table) is stored as a chain: a snapshot and the deltas after it, as in an
// incremental backup.  Both are bytes that the nodes never read, and their concatenation is the state.
// They stay in the log.  An engine has only their positions in memory.

// The records of a chain.
const (
	// recordChunk has an id, and a part of the snapshot or delta with that id.  It has no effect until a
	// checkpoint or a recordDelta refers to it.
	recordChunk recordKind = 25
	// recordResults has the id of a delta, and a part of its results.
	recordResults recordKind = 26
	// recordDelta commits a batch.  It has a random id, the number of its first recordChunk or 0, the rest
	// of its results, and its bytes unless they are in chunks.
	recordDelta recordKind = 27
	// recordChainState is a recordKeyedState that has a [chain] in place of the state.
	recordChainState recordKind = 28
)

// mark names a state of a chain.  Members remember the mark of their state.  The number alone would not
// do: after a restore, other deltas get the same numbers.
type mark struct {
	id     uint64 // ID of the delta or snapshot that produced the state
	number uint64 // the event after which later deltas begin
}

func (m mark) bytes() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, m.id), m.number)
}

// parseMark decodes a mark.  It returns the zero mark if b is malformed.
func parseMark(b []byte) mark {
	if len(b) != 16 {
		return mark{}
	}
	return mark{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])}
}

// span locates the chunks of one id.  Other records may lie between them.  first is 0 if there are none.
type span struct{ id, first, last uint64 }

// chain locates a state in the log.  It is immutable.
type chain struct {
	snapshot   span
	base, head mark // base marks the snapshot; head marks the last delta, or equals base
	size       int  // bytes of the snapshot
	tail       int  // [history].tail when this was saved
}

// newChain returns a chain without deltas.  Later deltas begin after the given event number.
func newChain(snapshot span, size int, number uint64) *chain {
	at := mark{snapshot.id, number}
	return &chain{snapshot: snapshot, base: at, head: at, size: size}
}

// first returns the number of the first event that the chain needs.
func (c *chain) first() uint64 { return min(c.snapshot.first, c.base.number+1) }

func (c *chain) hasTables() bool                { return true }
func (c *chain) checkpointKind(bool) recordKind { return recordChainState }
func (c *chain) firstNeeded(uint64) uint64      { return c.first() }
func (c *chain) savedTail() int                 { return c.tail }
func (c *chain) resyncBytes(tail int) int       { return c.size + tail }
func (c *chain) unchanged() change              { return &delta{id: rand.Uint64()} }

func (c *chain) withTail(tail int) storedState {
	next := *c
	next.tail = tail
	return &next
}

func (c *chain) encode() []byte {
	return varint.AppendUint(nil, c.snapshot.id, c.snapshot.first, c.snapshot.last,
		c.base.id, c.base.number, c.head.id, c.head.number, uint64(c.size), uint64(c.tail))
}

func parseChain(b []byte) (*chain, error) {
	d := newReader(b)
	c := &chain{
		snapshot: span{d.Uint(), d.Uint(), d.Uint()}, base: mark{d.Uint(), d.Uint()}, head: mark{d.Uint(), d.Uint()},
		size: int(d.Uint()), tail: int(d.Uint()),
	}
	return c, d.End()
}

func partRecord(kind recordKind, id uint64, part []byte) []byte {
	return append(numbersRecord(kind, id), part...)
}

// deltaRecord is a parsed [recordDelta].
type deltaRecord struct {
	id, firstChunk uint64
	results, data  []byte
}

func (r deltaRecord) encode() []byte {
	return append(varint.AppendBytes(numbersRecord(recordDelta, r.id, r.firstChunk), r.results), r.data...)
}

// parseDelta decodes a [recordDelta].  It reports false for a record of another kind.
func parseDelta(record []byte) (r deltaRecord, ok bool, err error) {
	d := newReader(record)
	if recordKind(d.Byte()) != recordDelta {
		return r, false, nil
	}
	r = deltaRecord{id: d.Uint(), firstChunk: d.Uint(), results: d.Bytes(), data: d.Rest()}
	return r, true, d.Err()
}

// errChainPurged means that a reader was slower than the next checkpoint, and has to start again.
var errChainPurged = errors.New("a checkpoint has replaced the part of the log that was being read")

// chainCursor is a position in the bytes of a chain.
type chainCursor struct {
	chunks     span   // unread chunks, which come before the remaining deltas
	next, last uint64 // the events that are still to be searched for deltas
}

// cursor returns the position of the first byte.
func (c *chain) cursor() chainCursor {
	return chainCursor{c.snapshot, c.base.number + 1, c.head.number}
}

func (r *chainCursor) hasChunks() bool { return r.chunks.first != 0 && r.chunks.first <= r.chunks.last }
func (r *chainCursor) isDone() bool    { return !r.hasChunks() && r.next > r.last }

// readChain returns the next bytes, about as many as one read of the log has, and advances the cursor.
func (s *Service) readChain(ctx context.Context, object string, r *chainCursor) (data []byte, err error) {
	for !r.isDone() && len(data) < readBytes/2 {
		from, to := r.next, r.last
		if r.hasChunks() {
			from, to = r.chunks.first, r.chunks.last
		}
		events, err := s.readFrom(ctx, object, from, readBytes)
		if err != nil {
			return nil, err
		}
		events = events[:min(uint64(len(events)), to-from+1)]
		if r.hasChunks() {
			data = r.takeChunks(data, events)
		} else if data, err = r.takeDeltas(data, events); err != nil {
			return nil, err
		}
	}
	return data, nil
}

// readFrom reads an object's log, starting at exactly the given event number.  It returns
// errChainPurged if that event is gone.
func (s *Service) readFrom(ctx context.Context, object string, number uint64, maxBytes int) ([]fsm.Event, error) {
	events, err := s.cluster.ReadEvents(ctx, topicOf(object), number, maxBytes)
	if err == nil && (len(events) == 0 || events[0].Number != number) {
		err = errChainPurged
	}
	return events, err
}

func (r *chainCursor) takeChunks(data []byte, events []fsm.Event) []byte {
	for _, e := range events {
		if d := newReader(e.Data); recordKind(d.Byte()) == recordChunk && d.Uint() == r.chunks.id {
			data = append(data, d.Rest()...)
		}
		r.chunks.first = e.Number + 1
	}
	return data
}

// takeDeltas appends the deltas in events to data.  It stops at a delta that is stored in chunks,
// and points the cursor at those chunks.
func (r *chainCursor) takeDeltas(data []byte, events []fsm.Event) ([]byte, error) {
	for _, e := range events {
		d, _, err := parseDelta(e.Data)
		if err != nil {
			return nil, fmt.Errorf("conductor: event %d: %w", e.Number, err)
		}
		data = append(data, d.data...)
		r.next = e.Number + 1
		if d.firstChunk != 0 {
			r.chunks = span{d.id, d.firstChunk, e.Number - 1}
			break
		}
	}
	return data, nil
}

// chainHas reports whether m marks the chain's snapshot or one of its deltas.
func (s *Service) chainHas(ctx context.Context, object string, c *chain, m mark) (bool, error) {
	if m == c.base || m == c.head {
		return true, nil
	}
	if m.number <= c.base.number || m.number >= c.head.number {
		return false, nil
	}
	events, err := s.readFrom(ctx, object, m.number, 1)
	if err != nil {
		return false, err
	}
	d, ok, err := parseDelta(events[0].Data)
	return ok && d.id == m.id, err
}

package conductor

import (
	"encoding/binary"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// recordKind is the first byte of an event in an object's topic.
type recordKind byte

const (
	recordCall  recordKind = 1 // the rest is the request
	recordState recordKind = 2 // a part of a checkpoint: id, through, part, parts, and bytes
	recordReset recordKind = 3 // URI of a member that may have got a call too late
	// recordBegin is the first that a conductor writes, with a random id.  Nothing that an earlier
	// one has left out, and that comes after it, counts.
	recordBegin recordKind = 4
	recordSkip  recordKind = 5 // id of its conductor, and number of a call that nobody is to run

	// Nodes of log format 3 know none of the following.

	// recordKeyedCall is a recordCall that runs only if its idempotency key is new.  A recordCall
	// always runs, with a key or without, since that is what older leaders do with it.
	recordKeyedCall recordKind = 6
	// recordKeyedState is a recordState whose parts have the table of results before the state.
	recordKeyedState recordKind = 7
)

// maxRecordBytes bounds an event, below what a command of the cluster may have.
const maxRecordBytes = 400 << 10

// statePart is a part of a checkpoint.
type statePart struct {
	id          uint64 // random, the same for all parts
	through     uint64 // number of the last event whose call is in the state
	part, parts uint64 // part is from 0
	data        []byte
}

func parseStatePart(b []byte) (p statePart, err error) {
	for _, n := range []*uint64{&p.id, &p.through, &p.part, &p.parts} {
		value, used := binary.Uvarint(b)
		if used <= 0 {
			return p, fmt.Errorf("conductor: part of a state: %w", fsm.ErrCorrupt)
		}
		*n, b = value, b[used:]
	}
	if p.part >= p.parts {
		return p, fmt.Errorf("conductor: part %d of %d of a state: %w", p.part, p.parts, fsm.ErrCorrupt)
	}
	p.data = b
	return p, nil
}

// decoder reads the fields of a record.  After the first one that is cut off it returns zeros, and
// err is set.
type decoder struct {
	rest []byte
	err  error
}

func (d *decoder) fail() { d.rest, d.err = nil, fsm.ErrCorrupt }

func (d *decoder) uvarint() uint64 {
	n, used := binary.Uvarint(d.rest)
	if used <= 0 {
		d.fail()
		return 0
	}
	d.rest = d.rest[used:]
	return n
}

// take returns the next n bytes, which are a part of the record.
func (d *decoder) take(n uint64) []byte {
	if n > uint64(len(d.rest)) {
		d.fail()
		return nil
	}
	b := d.rest[:n:n]
	d.rest = d.rest[n:]
	return b
}

// sized reads what appendSized has written.
func (d *decoder) sized() []byte { return d.take(d.uvarint()) }

func appendSized(b, data []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(data))), data...)
}

// numbersRecord is one that has only numbers.
func numbersRecord(kind recordKind, numbers ...uint64) []byte {
	b := []byte{byte(kind)}
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func parseNumbers(b []byte, numbers ...*uint64) error {
	for _, n := range numbers {
		value, used := binary.Uvarint(b)
		if used <= 0 {
			return fmt.Errorf("conductor: record: %w", fsm.ErrCorrupt)
		}
		*n, b = value, b[used:]
	}
	return nil
}

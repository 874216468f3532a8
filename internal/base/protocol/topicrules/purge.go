package topicrules

import (
	"bytes"
	"errors"
	"iter"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// Records yields the offsets and the content of the events that replicas have written to a topic,
// from an offset to the end.
type Records func(from uint64) iter.Seq2[uint64, []byte]

// RecordOf returns the content of a stored event, if a replica has written it.  The event's data is the
// id of a serializer, followed by the message.
func RecordOf(key string, data []byte) (record []byte, ok bool) {
	if key != ReplicaEventKey || len(data) == 0 {
		return nil, false
	}
	serializer, ok := python.SerializerByID(data[0])
	if !ok {
		return nil, false
	}
	message, err := serializer.ParseValue(data[1:])
	if err == nil {
		err = python.Convert(&record, message)
	}
	return record, err == nil
}

// MayPurgeLog reports whether a replica can start without the events of the log before an offset.  In
// active mode a snapshot must cover them, and in primary mode a whole state must follow them.
func MayPurgeLog(log, snapshots Records, before uint64) bool {
	return before <= newestSnapshot(snapshots, 1)+1 || beginsState(log, before)
}

// MayPurgeSnapshots reports whether a later snapshot supersedes all snapshots before an offset.  An
// incomplete snapshot must be superseded too, since its writer is about to purge the log.
func MayPurgeSnapshots(snapshots Records, before uint64) bool {
	kept := newestSnapshot(snapshots, before)
	for offset, record := range snapshots(1) {
		if offset >= before {
			break
		}
		if p, ok := readPart(record); ok && p.place == 0 && p.of > kept {
			return false
		}
	}
	return true
}

// part is a piece of a snapshot or of a state, which may be larger than an event.
type part struct {
	of           uint64 // the last log offset that a snapshot covers, or the epoch of a state
	place, parts uint64
	data         []byte
}

var errNoPart = errors.New("objectlog: not a part")

// readPart decodes a part.  It returns false for other records in the snapshot topic, such as
// heartbeats.
func readPart(record []byte) (part, bool) {
	r := varint.NewReader(record, errNoPart)
	p := part{r.Uint(), r.Uint(), r.Uint(), r.Rest()}
	return p, r.Err() == nil && p.place < p.parts
}

// newestSnapshot returns the last log offset that a complete snapshot covers, or 0.  It reads the
// snapshot topic starting at from.  The parts of different snapshots may be interleaved.
func newestSnapshot(snapshots Records, from uint64) (covered uint64) {
	nextPlace := map[uint64]uint64{}
	for _, record := range snapshots(from) {
		p, ok := readPart(record)
		if !ok || p.place != nextPlace[p.of] {
			continue
		}
		nextPlace[p.of]++
		if p.place+1 == p.parts {
			covered = max(covered, p.of)
		}
	}
	return covered
}

// beginsState reports whether the log has all parts of a whole state from an offset on.
func beginsState(log Records, first uint64) bool {
	var place uint64
	for offset, record := range log(first) {
		body, isState := bytes.CutPrefix(record, []byte{KindState})
		p, ok := readPart(body)
		if !isState || !ok || p.place != place || offset != first+place {
			return false
		}
		if place == 0 && bytes.HasPrefix(p.data, []byte{DeltaFormat}) {
			return false
		}
		place++
		if place == p.parts {
			return true
		}
	}
	return false
}

package segments

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// Check verifies a file against the checksum in the state.  If it matches, Check syncs the file and
// clears its gaps.  Otherwise it records the gaps.
func (f *Files) Check(id ID, s *fsm.Segment) (ok bool, err error) {
	var gaps []gap
	if ok, err = f.isSound(id, s); ok {
		err = errors.Join(f.sync(id), f.sync(ID{Topic: id.Topic}), f.sync(ID{}))
	} else if err == nil {
		b := make([]byte, s.Bytes)
		_, err = f.readAt(id, b, 0)
		gaps = findGaps(b, s)
		if len(gaps) == 0 {
			gaps = []gap{{Span{0, s.Bytes}, s.First, s.Last + 1}}
		}
	}
	if err != nil {
		return false, fmt.Errorf("segments: %w", err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	before, listed := f.missing[id]
	for _, g := range before {
		if g.To > s.Bytes { // the segment has grown meanwhile
			gaps = append(gaps, gap{Span: Span{max(g.From, s.Bytes), g.To}})
		}
	}
	if len(gaps) == 0 {
		delete(f.missing, id)
		return ok, nil
	}
	f.missing[id] = gaps
	if !listed {
		wakeUp(f.Compared)
	}
	return ok, nil
}

// isSound reports whether a file has the checksum of its segment.  It returns false for a file that
// is missing, short or unreadable.
func (f *Files) isSound(id ID, s *fsm.Segment) (bool, error) {
	file, err := os.Open(f.file(id))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	defer file.Close()
	h := crc32.New(castagnoli)
	_, err = io.CopyN(h, file, int64(s.Bytes))
	return err == nil && h.Sum32() == s.Sum, nil
}

// sectorBytes is how much readAt skips when the disk reports an error.
const sectorBytes = 4096

// readAt fills b from a file, with zeros where the file has nothing or cannot be read.  It returns
// how many bytes came from the file.
func (f *Files) readAt(id ID, b []byte, offset uint64) (read int, err error) {
	clear(b)
	file, err := os.Open(f.file(id))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	defer file.Close()
	for at := 0; at < len(b); {
		n, err := file.ReadAt(b[at:], int64(offset)+int64(at))
		at, read = at+n, read+n
		if err == nil || err == io.EOF {
			break
		}
		at += sectorBytes - int((offset+uint64(at))%sectorBytes)
	}
	return read, nil
}

// findGaps returns the byte ranges of a segment that do not hold valid, consecutive events.
func findGaps(b []byte, s *fsm.Segment) (gaps []gap) {
	for at, next := 0, s.First; at < len(b); {
		if _, size := eventAt(b, at, next, next); size > 0 {
			at, next = at+size, next+1
			continue
		}
		end, number := resync(b, at, next, s.Last)
		gaps = append(gaps, gap{Span{uint64(at), uint64(end)}, next, number})
		at, next = end, number
	}
	return gaps
}

// resync finds the first valid event after a damaged one, and returns its offset and number.  If
// there is none, it returns len(b) and last + 1.
func resync(b []byte, at int, damaged, last uint64) (offset int, number uint64) {
	// Prefer the damaged event's own length, if it leads to the next event or to the end.  A scan
	// could mistake the event's payload for events.
	if size := fsm.EventSize(b[at:]); size > 0 && size <= len(b)-at {
		if _, n := eventAt(b, at+size, damaged+1, damaged+1); n > 0 || (damaged == last && at+size == len(b)) {
			return at + size, damaged + 1
		}
	}
	for at++; at < len(b); at++ {
		if at%sectorBytes == 0 && bytes.HasPrefix(b[at:], zeroSector[:]) {
			at += sectorBytes - numberAt // a missing file is all zeros, and no event has the length 0
		}
		if number, size := eventAt(b, at, damaged+1, last); size > 0 {
			return at, number
		}
	}
	return len(b), last + 1
}

var zeroSector [sectorBytes]byte

// numberAt is the byte offset of the number in an encoded event. letterBit is a flag in the same
// field, see [fsm.AppendEvent].
const (
	numberAt  = 8
	letterBit = 1 << 63
)

// eventAt returns the number and the size of the event at an offset.  The size is 0 unless there is
// a sound event with a number from least to most.
func eventAt(b []byte, at int, least, most uint64) (number uint64, size int) {
	b = b[at:]
	if len(b) < numberAt+8 {
		return 0, 0
	}
	number = binary.BigEndian.Uint64(b[numberAt:]) &^ letterBit
	if number < least || number > most {
		return 0, 0 // cheaper than verifying the checksum
	}
	if _, size, err := fsm.ParseEvent(b); err == nil {
		return number, size
	}
	return 0, 0
}

// Audit checks the files of a stopped node against the state in its snapshot, and returns how many
// are missing or damaged.  It skips segments that have been removed in the later state, now.
func Audit(path string, snapshot, now *fsm.View) (bad int, err error) {
	if err := checkVersion(path); err != nil {
		return 0, err
	}
	f := &Files{path: path}
	for t := range snapshot.Topics("") {
		later, _ := now.Topic(t.Name)
		for s := range t.Segments(0) {
			if _, ok := later.Segment(s.First); !ok || later.Created != t.Created {
				continue
			}
			ok, err := f.isSound(ID{t.Created, s.First}, &s)
			if err != nil {
				return bad, fmt.Errorf("segments: %w", err)
			}
			if !ok {
				bad++
			}
		}
	}
	return bad, nil
}

// without returns the parts of a span that are outside all gaps.  The gaps must be sorted.
func (p Span) without(gaps []gap) (parts []Span) {
	for _, g := range gaps {
		parts = append(parts, Span{p.From, min(g.From, p.To)})
		p.From = max(p.From, g.To)
	}
	return slices.DeleteFunc(append(parts, p), func(p Span) bool { return p.From >= p.To })
}

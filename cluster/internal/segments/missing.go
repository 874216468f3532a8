package segments

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/atomicfile"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/host"
)

// Span is the byte range [From, To) of a segment.
type Span struct{ From, To uint64 }

// gap is a part of a segment that is missing or damaged.
type gap struct {
	Span
	// First is the number of the first event in the gap, and Next the number of the first event after
	// it.  Both are 0 until Check has read the file.
	First, Next uint64
}

// missingFile lists the parts that segments lack.  File sizes do not reveal them, since the state
// machine keeps writing after a gap.  The file has a CRC-32C and a list in JSON.
const missingFile = "missing"

type record struct {
	ID
	Gaps []gap
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// load reads missingFile.  If that file is damaged, all segments have to be verified.
func (f *Files) load() error {
	b, err := os.ReadFile(filepath.Join(f.path, missingFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("segments: %w", err)
	}
	f.saved = string(b)
	var records []record
	if len(b) < 8 || sum(b[8:]) != string(b[:8]) || json.Unmarshal(b[8:], &records) != nil {
		f.unsure = true
		return nil
	}
	for _, r := range records {
		f.missing[r.ID] = r.Gaps
	}
	return nil
}

func sum(b []byte) string { return fmt.Sprintf("%08x", crc32.Checksum(b, castagnoli)) }

// Save durably records which parts are missing, if that has changed.
func (f *Files) Save() error {
	f.saving.Lock()
	defer f.saving.Unlock()
	var records []record
	f.mu.Lock()
	for id, gaps := range f.missing {
		records = append(records, record{id, gaps})
	}
	f.mu.Unlock()
	if len(records) == 0 && f.saved == "" {
		return nil
	}
	slices.SortFunc(records, func(a, b record) int { return compare(a.ID, b.ID) })
	list, err := json.Marshal(records)
	if err != nil {
		return fmt.Errorf("segments: %w", err)
	}
	text := sum(list) + string(list)
	if text == f.saved {
		return nil
	}
	write := func() error { return atomicfile.WriteFile(filepath.Join(f.path, missingFile), []byte(text)) }
	if err := withDescriptor(write); err != nil {
		return fmt.Errorf("segments: %w", err)
	}
	f.saved = text
	return nil
}

// miss notes that a segment lacks a part.
func (f *Files) miss(id ID, p Span) {
	f.mu.Lock()
	defer f.mu.Unlock()
	gaps := slices.Clone(f.missing[id])
	if n := len(gaps); n > 0 && gaps[n-1].To == p.From && gaps[n-1].Next == 0 {
		gaps[n-1].To = p.To
	} else {
		gaps = append(gaps, gap{Span: p})
	}
	f.missing[id] = gaps
}

// forget drops a removed segment from the list of missing segments.
func (f *Files) forget(id ID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.missing, id)
}

// Compare finds the gaps in the files after the state machine has restored v from a snapshot.
//
// It trusts the size of a file that this process wrote, or that was synced for a snapshot.  Other
// files of an earlier process may be torn by a power cut.  Replaying the log repairs them, but a
// leader's snapshot replaces the log.  In that case they are listed as missing until Check has
// verified them.
func (f *Files) Compare(v *fsm.View) error {
	f.writing.Lock()
	defer f.writing.Unlock()
	sizes := map[uint64]map[uint64]uint64{} // file sizes, keyed by topic and segment
	for t := range v.Topics("") {
		var err error
		if sizes[t.Created], err = f.sizes(t.Created); err != nil {
			return err
		}
	}
	f.mu.Lock()
	missing := map[ID][]gap{}
	for t := range v.Topics("") {
		for s := range t.Segments(0) {
			id, has := ID{t.Created, s.First}, sizes[t.Created][s.First]
			gaps, listed := f.missing[id]
			if n := len(gaps); n > 0 {
				has = max(has, gaps[n-1].To)
			}
			if has < s.Bytes {
				gaps = append(slices.Clip(gaps), gap{Span: Span{has, s.Bytes}})
			}
			size, inherited := f.inherited[id]
			if size <= s.Bytes {
				delete(f.inherited, id)
			}
			if len(gaps) > 0 || listed || f.unsure || (inherited && f.suspended) {
				missing[id] = gaps
			}
		}
	}
	f.missing, f.unsure, f.suspended = missing, false, false
	f.mu.Unlock()
	wakeUp(f.Compared)
	return f.Save()
}

// inherit notes the files that an earlier process has left.
func (f *Files) inherit() error {
	dirs, err := os.ReadDir(f.path)
	if err != nil {
		return fmt.Errorf("segments: %w", err)
	}
	for _, d := range dirs {
		topic, err := strconv.ParseUint(d.Name(), 16, 64)
		if err != nil || !d.IsDir() {
			continue
		}
		sizes, err := f.sizes(topic)
		if err != nil {
			return err
		}
		for segment, size := range sizes {
			f.inherited[ID{topic, segment}] = size
		}
	}
	return nil
}

// sizes returns the size of each file of a topic, by the segment's number.
func (f *Files) sizes(topic uint64) (map[uint64]uint64, error) {
	var entries []fs.DirEntry
	err := withDescriptor(func() (err error) { entries, err = os.ReadDir(f.file(ID{Topic: topic})); return err })
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("segments: %w", err)
	}
	sizes := map[uint64]uint64{}
	for _, e := range entries {
		segment, err := strconv.ParseUint(e.Name(), 16, 64)
		if err != nil {
			continue
		}
		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) {
			continue // Delete has just removed the file
		} else if err != nil {
			return nil, fmt.Errorf("segments: %w", err)
		}
		sizes[segment] = uint64(info.Size())
	}
	return sizes, nil
}

// Clean schedules the deletion of files that do not belong to a state: those removed just before a
// crash, or before a snapshot that this node received.  It keeps files that are newer than the
// state.
func (f *Files) Clean(v *fsm.View) error {
	topics := map[uint64]fsm.Topic{}
	for t := range v.Topics("") {
		topics[t.Created] = t
	}
	dirs, err := os.ReadDir(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("segments: %w", err)
	}
	var gone []fsm.Write
	for _, d := range dirs {
		created, err := strconv.ParseUint(d.Name(), 16, 64)
		if err != nil || created == 0 || created > v.Revision() {
			continue
		}
		t, ok := topics[created]
		if !ok {
			gone = append(gone, fsm.Write{Topic: created, Removed: true})
			continue
		}
		sizes, err := f.sizes(created)
		if err != nil {
			return err
		}
		for segment := range sizes {
			if _, ok := t.Segment(segment); !ok && segment <= t.Last {
				gone = append(gone, fsm.Write{Topic: created, Segment: segment, Removed: true})
			}
		}
	}
	if err := f.Write(gone); err != nil {
		return err
	}
	if err := f.Delete(); err != nil {
		return fmt.Errorf("segments: %w", err)
	}
	return nil
}

// Missing returns the ids of the incomplete or unverified segments, sorted.
func (f *Files) Missing() []ID {
	f.mu.Lock()
	defer f.mu.Unlock()
	ids := make([]ID, 0, len(f.missing))
	for id := range f.missing {
		ids = append(ids, id)
	}
	slices.SortFunc(ids, compare)
	return ids
}

func compare(a, b ID) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Segment, b.Segment))
}

// lacks returns the parts that a missing segment is known to lack.
func (f *Files) lacks(id ID) []gap {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.missing[id]
}

// Fill writes a part of a segment that another node has sent.  It does nothing if the segment lacks
// nothing any more, or was removed.
func (f *Files) Fill(id ID, offset uint64, b []byte) error {
	f.writing.Lock()
	defer f.writing.Unlock()
	if len(f.lacks(id)) == 0 {
		return nil
	}
	file, err := f.create(id)
	if err != nil {
		return fmt.Errorf("segments: %w", err)
	}
	f.dirty[id] = struct{}{}
	f.count(&f.filled, len(b))
	_, err = host.WriteAt(file, b, int64(offset))
	if err := errors.Join(err, file.Close()); err != nil {
		return fmt.Errorf("segments: %w", err)
	}
	return nil
}

// ErrMissing means that the node which was asked for events lacks them too.
var ErrMissing = errors.New("segments: missing here, too")

// Part returns bytes of a segment for another node.  It refuses bytes that are known to be wrong.
func (f *Files) Part(id ID, p Span) ([]byte, error) {
	if slices.ContainsFunc(f.lacks(id), func(g gap) bool { return g.From < p.To && p.From < g.To }) {
		return nil, ErrMissing
	}
	file, err := os.Open(f.file(id))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ErrMissing
	} else if err != nil {
		return nil, fmt.Errorf("segments: %w", err)
	}
	defer file.Close()
	b := make([]byte, p.To-p.From)
	if _, err := file.ReadAt(b, int64(p.From)); err != nil {
		return nil, fmt.Errorf("segments: %w", err)
	}
	return b, nil
}

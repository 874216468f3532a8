package storage

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/atomicfile"
)

// SnapshotMeta is the file meta.json of a snapshot, as the file store writes it.
type SnapshotMeta struct {
	raft.SnapshotMeta
	CRC []byte // CRC-64 of state.bin, by ECMA's polynomial
}

// CheckSnapshots returns the newest of the snapshots in a directory, which is zero if there is none.
// The error is [ErrDamaged] if the newest one is not sound, or if the file store would leave one out.
// unfinished lists the directories of snapshots whose writing or deletion a crash has interrupted.
func CheckSnapshots(path string) (newest SnapshotMeta, unfinished []string, err error) {
	var without []SnapshotMeta // snapshots that have lost their meta.json
	dirs, err := os.ReadDir(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return newest, nil, fmt.Errorf("cluster: list snapshots: %w", err)
	}
	for _, d := range dirs {
		path := filepath.Join(path, d.Name())
		switch {
		case !d.IsDir():
		case strings.HasSuffix(d.Name(), ".tmp"):
			unfinished = append(unfinished, path)
		default:
			file := filepath.Join(path, metaFile)
			if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
				without = append(without, metaOf(d.Name()))
				continue
			}
			meta, err := readMeta(file, d.Name())
			if err != nil {
				return newest, nil, err
			}
			if meta.compare(&newest) > 0 {
				newest = meta
			}
		}
	}
	for _, m := range without {
		dir := filepath.Join(path, m.ID)
		if m.compare(&newest) > 0 {
			return newest, nil, Damaged(filepath.Join(dir, metaFile), "missing")
		}
		unfinished = append(unfinished, dir)
	}
	if newest.Index > 0 {
		err = newest.check(path)
	}
	return newest, unfinished, err
}

const metaFile, stateFile = "meta.json", "state.bin"

// metaOf parses the term and the index from a snapshot's directory name.
func metaOf(name string) (m SnapshotMeta) {
	m.ID = name
	if n, err := fmt.Sscanf(name, "%d-%d-", &m.Term, &m.Index); n < 2 || err != nil {
		m.Term = math.MaxUint64 // an invalid name sorts as the newest, and is reported as damage
	}
	return m
}

// compare orders snapshots as the file store does, the newest last.
func (m *SnapshotMeta) compare(other *SnapshotMeta) int {
	return cmp.Or(cmp.Compare(m.Term, other.Term), cmp.Compare(m.Index, other.Index), cmp.Compare(m.ID, other.ID))
}

// File returns the path of the snapshot's state, given the directory of all snapshots.
func (m *SnapshotMeta) File(snapshots string) string {
	return filepath.Join(snapshots, m.ID, stateFile)
}

// check compares the checksum of the state.
func (m *SnapshotMeta) check(snapshots string) error {
	path := m.File(snapshots)
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Damaged(path, "missing")
	} else if err != nil {
		return fmt.Errorf("cluster: read snapshot: %w", err)
	}
	defer f.Close()
	sum := crc64.New(crc64.MakeTable(crc64.ECMA))
	size, err := io.Copy(sum, f)
	if err != nil {
		return fmt.Errorf("cluster: read snapshot: %w", err)
	}
	if size != m.Size {
		return Damaged(path, fmt.Sprintf("%d bytes, want %d", size, m.Size))
	}
	if got := sum.Sum(nil); !bytes.Equal(got, m.CRC) {
		return Damaged(path, fmt.Sprintf("checksum %x, want %x", got, m.CRC))
	}
	return nil
}

// sum returns the checksum of the metadata that is known when a snapshot is begun.
func (m *SnapshotMeta) sum() ([]byte, error) {
	b, err := json.Marshal([]any{m.ID, m.Index, m.Term, m.Configuration, m.ConfigurationIndex})
	return fmt.Appendf(nil, "%016x", crc64.Checksum(b, crc64.MakeTable(crc64.ECMA))), err
}

// sumFile holds the checksum of the metadata, beside the files of raft.  Snapshots of earlier
// versions have none.
const sumFile = "meta.sum"

// beginSnapshot begins a snapshot in a file store.  Its files keep their names after a power cut.
func beginSnapshot(files *raft.FileSnapshotStore, path string, m raft.SnapshotMeta, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := files.Create(m.Version, m.Index, m.Term, m.Configuration, m.ConfigurationIndex, t)
	if err != nil {
		return nil, err
	}
	m.ID = sink.ID()
	dir := filepath.Join(path, m.ID+".tmp")
	sink = tidySink{sink, dir}
	sum, err := (&SnapshotMeta{SnapshotMeta: m}).sum()
	if err == nil {
		err = atomicfile.WriteFile(filepath.Join(dir, sumFile), sum) // syncs the directory
	}
	if err != nil {
		return nil, errors.Join(err, sink.Cancel())
	}
	return sink, nil
}

// tidySink removes a snapshot that has failed.  The file store leaves it if it cannot flush it, so a
// snapshot that has filled the disk would keep it full until the next start.
type tidySink struct {
	raft.SnapshotSink
	dir string // the temporary directory, which a successful Close renames
}

func (s tidySink) Close() error { return s.tidyAfter(s.SnapshotSink.Close()) }

func (s tidySink) Cancel() error { return s.tidyAfter(s.SnapshotSink.Cancel()) }

func (s tidySink) tidyAfter(err error) error {
	if err == nil {
		return nil
	}
	// The file store also leaves the state open, so only truncating frees its room before the next
	// garbage collection.  The file may be gone already.
	_ = os.Truncate(filepath.Join(s.dir, stateFile), 0)
	return errors.Join(err, os.RemoveAll(s.dir))
}

func readMeta(path, id string) (meta SnapshotMeta, err error) {
	b, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return meta, fmt.Errorf("cluster: read snapshot: %w", err)
	}
	if err == nil {
		err = json.Unmarshal(b, &meta)
	}
	if err != nil {
		return meta, Damaged(path, err.Error())
	}
	if meta.ID != id || meta.Version != 1 || meta.Index == 0 {
		return meta, Damaged(path, fmt.Sprintf("snapshot %q of version %d to entry %d",
			meta.ID, meta.Version, meta.Index))
	}
	want, err := os.ReadFile(filepath.Join(filepath.Dir(path), sumFile))
	if errors.Is(err, fs.ErrNotExist) {
		return meta, nil
	}
	got, sumErr := meta.sum()
	if err := errors.Join(err, sumErr); err != nil {
		return meta, fmt.Errorf("cluster: read snapshot: %w", err)
	}
	if !bytes.Equal(got, want) {
		return meta, Damaged(path, fmt.Sprintf("checksum %s, want %s", got, want))
	}
	return meta, nil
}

// snapshotTime reads the time at which a snapshot was begun from its id, "term-index-milliseconds".
func snapshotTime(id string) time.Time {
	millis, err := strconv.ParseInt(id[strings.LastIndexByte(id, '-')+1:], 10, 64)
	if err != nil {
		return time.Time{}
	}
	return time.UnixMilli(millis)
}

// Package backups reads and writes backup files, and saves them on a schedule.
//
// It is a part of the product, and its API may change in any release.
package backups

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/segments"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
)

// ErrUnusable refuses a backup file that is damaged or cut off, or made by a newer version.
var ErrUnusable = errors.New("this backup cannot be used")

// Backup is the replicated state of a cluster at one moment.
type Backup struct {
	View  *fsm.View
	Saved time.Time // wall clock of the node that made the backup
	// Events supplies the events of the topics, and is a [*cluster.Held].  Nil leaves them out.  It
	// is nil in a backup that was read from a file.
	Events Events
	Info   // WriteTo uses only Info.OnlyStates
}

// Events writes events in the form that [cluster.Restore] reads.
type Events interface {
	WriteEvents(io.Writer) ([]cluster.LostEvents, error)
	Release() // may be called more than once, and after WriteEvents
}

// Info is the metadata of a backup file.
type Info struct {
	Size      int64
	HasEvents bool // the backup has the events of all topics
	// OnlyStates says that the backup has only the events that store replicated objects, see
	// [fsm.View.WithoutUserEvents].
	OnlyStates bool
	Lost       []cluster.LostEvents // events that no node had when the backup was made
}

// The file of a backup:
//
//	8 bytes   backupMagic
//	8 bytes   time of the backup in nanoseconds since 1970, big endian
//	snapshot  as a node keeps it, see [cluster.WriteState]
//	events    as a zstd frame, see [cluster.Held.WriteEvents]
//	lost      [Info].Lost in JSON
//	8 bytes   length of the snapshot, big endian
//	8 bytes   length of the events, likewise
//	8 bytes   backupEnd, without which the file was cut off
//	32 bytes  SHA-256 of all bytes before
//
// With [Info].OnlyStates the events begin with onlyStatesMark.
//
// A backup without any events begins with bareMagic, and has nothing between the snapshot and
// backupEnd.  The last byte of the magic is the version.  Every version ends with backupEnd and the
// checksum, so that damage can be distinguished from a newer version.
//
// Stored data: up to release 0.5, each backup without events has that form, also if it had replicated objects.
const (
	backupMagic = "pyrobak\x02"
	bareMagic   = "pyrobak\x01"
	backupEnd   = "\x01pyroend"

	onlyStatesMark = "\x50\x2a\x4d\x18\x06\x00\x00\x00states" // a skippable frame of zstd (RFC 8878, 3.1.2)

	backupHeader  = 16
	backupLengths = 16
	backupTrailer = 8 + sha256.Size
)

// Release unpins the events.  It is for a backup that is not written after all.
func (b *Backup) Release() {
	if b.Events != nil {
		b.Events.Release()
	}
}

// WriteTo writes the file of the backup, in memory that does not depend on its size, and releases
// the events.  It implements io.WriterTo.
func (b *Backup) WriteTo(w io.Writer) (int64, error) {
	defer b.Release()
	c := &summer{w: w, sum: sha256.New()}
	magic := backupMagic
	if b.Events == nil {
		magic = bareMagic
	}
	header := binary.BigEndian.AppendUint64([]byte(magic), uint64(b.Saved.UnixNano()))
	if _, err := c.Write(header); err != nil {
		return c.n, err
	}
	if err := cluster.WriteState(c, b.View); err != nil {
		return c.n, err
	}
	if b.Events != nil {
		if err := b.writeEvents(c); err != nil {
			return c.n, err
		}
	}
	if _, err := io.WriteString(c, backupEnd); err != nil {
		return c.n, err
	}
	_, err := c.Write(c.sum.Sum(nil))
	return c.n, err
}

// writeEvents writes the events, the list of lost events, and the section lengths.
func (b *Backup) writeEvents(c *summer) error {
	start := c.n
	if b.OnlyStates {
		if _, err := io.WriteString(c, onlyStatesMark); err != nil {
			return err
		}
	}
	z, err := zstd.NewWriter(c, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
	if err != nil {
		return err
	}
	lost, err := b.Events.WriteEvents(flusher{z})
	if err := errors.Join(err, z.Close()); err != nil {
		return err
	}
	end := c.n
	list, err := json.Marshal(lost)
	if err != nil {
		return err
	}
	list = binary.BigEndian.AppendUint64(list, uint64(start-backupHeader))
	list = binary.BigEndian.AppendUint64(list, uint64(end-start))
	_, err = c.Write(list)
	return err
}

// flusher flushes after each segment.  Fetching the next one may take long, and a client that
// receives nothing times out.
type flusher struct{ z *zstd.Encoder }

func (f flusher) Write(b []byte) (int, error) {
	n, err := f.z.Write(b)
	return n, errors.Join(err, f.z.Flush())
}

// summer counts and hashes the bytes that it writes.
type summer struct {
	w   io.Writer
	sum hash.Hash
	n   int64
}

func (s *summer) Write(b []byte) (int, error) {
	n, err := s.w.Write(b)
	s.sum.Write(b[:n])
	s.n += int64(n)
	return n, err
}

// contents are the parts of a file whose checksum is right.
type contents struct {
	Info
	saved         time.Time
	state, events *io.SectionReader
}

// check compares the checksum of a file, and finds its parts.
func check(f *os.File) (contents, error) {
	info, err := f.Stat()
	if err != nil {
		return contents{}, err
	}
	c, err := checkParts(f, info.Size(), func() ([]byte, error) {
		sum := sha256.New()
		_, err := io.Copy(sum, io.NewSectionReader(f, 0, info.Size()-sha256.Size))
		return sum.Sum(nil), err
	})
	if err != nil || c.events == nil {
		return c, err
	}
	start, err := io.ReadAll(io.NewSectionReader(c.events, 0, int64(len(onlyStatesMark))))
	if string(start) == onlyStatesMark {
		c.HasEvents, c.OnlyStates = false, true
	}
	return c, err
}

// checkParts is check for a backup of which only the header and the end have to be readable.
// checksum returns the SHA-256 of all bytes before the trailing checksum.
func checkParts(f io.ReaderAt, size int64, checksum func() ([]byte, error)) (c contents, err error) {
	c.Size = size
	start, end := make([]byte, backupHeader), make([]byte, backupLengths+backupTrailer)
	n, err := f.ReadAt(start, 0)
	if err != nil && err != io.EOF {
		return c, err
	}
	magic := string(start[:min(n, len(backupMagic))])
	const versionAt = len(backupMagic) - 1
	if n == 0 || !strings.HasPrefix(backupMagic, magic[:min(n, versionAt)]) {
		return c, fmt.Errorf("%w: it does not begin as one", ErrUnusable)
	}
	c.HasEvents = magic == backupMagic
	body := c.Size - backupHeader - backupTrailer
	if body < backupLengths { // even the smallest snapshot is longer
		return c, fmt.Errorf("%w: it was cut off after %d bytes", ErrUnusable, c.Size)
	}
	if _, err := f.ReadAt(end, c.Size-int64(len(end))); err != nil {
		return c, err
	}
	lengths, end := end[:backupLengths], end[backupLengths:]
	if string(end[:len(backupEnd)]) != backupEnd {
		return c, fmt.Errorf("%w: its end is missing after %d bytes", ErrUnusable, c.Size)
	}
	got, err := checksum()
	if err != nil {
		return c, err
	}
	if want := end[len(backupEnd):]; !bytes.Equal(got, want) {
		return c, fmt.Errorf("%w: it is damaged: SHA-256 is %x, want %x", ErrUnusable, got, want)
	}
	if err := versions.Check(uint64(magic[versionAt]), uint64(backupMagic[versionAt])); err != nil {
		return c, fmt.Errorf("%w: %w", ErrUnusable, err)
	}
	c.saved = time.Unix(0, int64(binary.BigEndian.Uint64(start[len(backupMagic):])))
	if !c.HasEvents {
		c.state = io.NewSectionReader(f, backupHeader, body)
		return c, nil
	}
	state, events := binary.BigEndian.Uint64(lengths), binary.BigEndian.Uint64(lengths[8:])
	body -= backupLengths
	if state > uint64(body) || events > uint64(body)-state {
		return c, fmt.Errorf("%w: its parts have %d and %d bytes of %d", ErrUnusable, state, events, body)
	}
	c.state = io.NewSectionReader(f, backupHeader, int64(state))
	c.events = io.NewSectionReader(f, backupHeader+int64(state), int64(events))
	list := make([]byte, body-int64(state+events))
	if _, err := f.ReadAt(list, backupHeader+int64(state+events)); err != nil {
		return c, err
	}
	if err := json.Unmarshal(list, &c.Lost); err != nil {
		return c, fmt.Errorf("%w: the list of lost events: %v", ErrUnusable, err)
	}
	return c, nil
}

// Read reads a backup after it has checked the whole file.  The topics of a backup without events
// are empty.  The error is [ErrUnusable] or one of reading.
func Read(path string) (*Backup, error) {
	return open(path, func(*Backup, io.Reader) error { return nil })
}

// Scanner receives some of the events of a backup.
type Scanner interface {
	// Topics returns the set of the topics whose events it wants.
	Topics(*fsm.View) map[string]bool
	// Event is called with each of these events, in the order of topics and offsets.
	Event(topic string, e *fsm.Event)
}

// Scan is like [Read], and also passes events to a scanner.
func Scan(path string, s Scanner) (*Backup, error) {
	return open(path, func(b *Backup, events io.Reader) error {
		if events == nil {
			return nil
		}
		return segments.Scan(events, b.View, s.Topics(b.View), s.Event)
	})
}

// Restore makes dir the data directory of the first node of a new cluster, see [cluster.Restore].
// It changes nothing unless the whole file is sound.
func Restore(path, dir string) (b *Backup, id cluster.Identity, err error) {
	b, err = open(path, func(b *Backup, events io.Reader) error {
		id, err = cluster.Restore(dir, b.View, events)
		return err
	})
	return b, id, err
}

// open reads a backup, and calls use with its events, which may be nil if the state has none.
func open(path string, use func(b *Backup, events io.Reader) error) (*Backup, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	c, err := check(f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	v, err := cluster.ReadState(c.state)
	switch {
	case errors.Is(err, versions.ErrNewer):
		return nil, fmt.Errorf("%s: %w: %w", path, ErrUnusable, versions.ErrNewer)
	case err != nil:
		return nil, fmt.Errorf("%s: %w: %v", path, ErrUnusable, err) // the checksum was valid, so the file is forged
	}
	b := &Backup{View: v, Saved: c.saved, Info: c.Info}
	if c.events == nil {
		b.View = v.WithoutEvents()
		return b, use(b, nil)
	}
	z, err := zstd.NewReader(c.events, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(64<<20))
	if err != nil {
		return nil, err
	}
	defer z.Close()
	return b, use(b, z)
}

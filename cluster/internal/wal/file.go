package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"os"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/host"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/chanlock"
)

// A file begins with a header, and records follow.  All numbers are little endian.
//
//	7 bytes  fileMagic; a later format has its version (2, 3, ...) in place of the last byte, and
//	         keeps the checksum of the header where it is
//	1 byte   in the first file, the number of the last one; else 1
//	8 bytes  generation: it grows whenever any of the files is begun anew
//	8 bytes  0; or 1 + [file].last once the entries are moved or deleted; or cutBit + [file].cut
//	4 bytes  CRC-32C of the above
//
// A record has the entries of one write:
//
//	4 bytes  length of the entries
//	4 bytes  CRC-32C of generation and entries
//	8 bytes  generation
//	         entries: index, term and time (8 bytes each), length of data and of extensions (4
//	         bytes each), type (1 byte), data, extensions
//
// What follows the last record is zeros, or what an earlier generation has left.  The file is made
// longer in steps, by zeros, so that most writes change its content only.  Such a write costs one
// disk sync (fdatasync).  One that also changes the file's length costs two.
const (
	fileMagic    = "pyrojnl"
	headerBytes  = 28
	recordHeader = 16
	entryHeader  = 33
	growBytes    = 1 << 20
	cutBit       = 1 << 63
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ErrDamaged means that entries are lost which were on the disk.
var ErrDamaged = errors.New("journal damaged")

// file is one of the files of a journal.
type file struct {
	*os.File
	end    int64 // byte offset after the last record
	length int64

	saving chanlock.Mutex // held while the header changes
	header
}

// header is the content of a file's header.
type header struct {
	count      int // number of files in the journal; valid only in the first file
	generation uint64
	finished   bool // its entries are in the log store, or deleted
	// last is the index of the last entry that the log store had after this file's entries were moved
	// there.  It is 0 if later entries may have been deleted since.
	last uint64
	cut  uint64 // entries from this index on are deleted; 0 if none are
}

// location is the position of an entry in a journal file.
type location struct {
	file     *file
	at, size uint32
	// before and after are the record's running checksum before and after this entry, so that the
	// entry can be verified alone.
	before, after uint32
}

// createFile makes a file without entries.
func createFile(path string) (_ *file, err error) {
	f := &file{length: headerBytes, count: minFiles}
	if f.File, err = os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600); err != nil {
		return nil, err
	}
	if err := f.finish(0); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// openFile opens a file and reads its header.
func openFile(path string, flag int) (_ *file, err error) {
	f := &file{}
	if f.File, err = os.OpenFile(path, flag, 0); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %s: missing", ErrDamaged, path)
	} else if err != nil {
		return nil, err
	}
	if err := f.readHeader(); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func (f *file) readHeader() (err error) {
	if f.length, err = f.Seek(0, io.SeekEnd); err != nil {
		return err
	}
	b := make([]byte, min(f.length, headerBytes))
	if _, err := f.ReadAt(b, 0); err != nil {
		return err
	}
	if len(b) < headerBytes || string(b[:6]) != fileMagic[:6] ||
		crc32.Checksum(b[:24], castagnoli) != binary.LittleEndian.Uint32(b[24:]) {
		return fmt.Errorf("%w: %s: header % x", ErrDamaged, f.Name(), b)
	}
	if b[6] != fileMagic[6] {
		return fmt.Errorf("%s: %w", f.Name(), versions.Check(max(2, uint64(b[6])), 1))
	}
	f.count, f.generation = int(b[7])+1, binary.LittleEndian.Uint64(b[8:])
	switch state := binary.LittleEndian.Uint64(b[16:]); {
	case state >= cutBit:
		f.cut = state - cutBit
	case state > 0:
		f.finished, f.last = true, state-1
	}
	return nil
}

// scan returns the locations of all entries, and the index of the first one.  The write that a crash
// has interrupted may have left a part of a record.  Nothing was written after that part, so a valid
// record after it means damage.
func (f *file) scan() (first uint64, places []location, err error) {
	if f.finished {
		return 0, nil, nil
	}
	b := make([]byte, f.length)
	if _, err := f.ReadAt(b, 0); err != nil {
		return 0, nil, err
	}
	f.end = headerBytes
	for body := f.record(b, f.end); body != nil; body = f.record(b, f.end) {
		sum := crc32.Checksum(b[f.end+8:][:8], castagnoli)
		for f.end += recordHeader; len(body) > 0; {
			l, rest := parseEntry(body)
			if l != nil && len(places) == 0 {
				first = l.Index
			}
			if l == nil || l.Index != first+uint64(len(places)) {
				return 0, nil, fmt.Errorf("%w: %s: entry at %d", ErrDamaged, f.Name(), f.end)
			}
			p := f.locationOf(body[:size(l)], f.end, sum)
			places = append(places, p)
			body = rest
			sum = p.after
			f.end += size(l)
		}
	}
	generation := binary.LittleEndian.AppendUint64(nil, f.generation)
	for at := f.end + 1; at+recordHeader < f.length; at++ {
		skip := bytes.Index(b[at+8:], generation)
		if skip < 0 {
			break
		}
		at += int64(skip)
		if f.record(b, at) != nil {
			return 0, nil, fmt.Errorf("%w: %s: record at %d", ErrDamaged, f.Name(), f.end)
		}
	}
	if f.cut > 0 {
		if f.cut <= first || f.cut-first > uint64(len(places)) {
			return 0, nil, fmt.Errorf("%w: %s: entry %d is missing", ErrDamaged, f.Name(), f.cut-1)
		}
		places = places[:f.cut-first]
	}
	return first, places, nil
}

// locationOf returns the location of an encoded entry.  sum is the checksum of its record so far.
func (f *file) locationOf(entry []byte, at int64, sum uint32) location {
	return location{f, uint32(at), uint32(len(entry)), sum, crc32.Update(sum, castagnoli, entry)}
}

// read returns the entries at consecutive locations.  It is safe for concurrent use.
func (f *file) read(places ...location) ([]*raft.Log, error) {
	start, last := places[0].at, places[len(places)-1]
	b := make([]byte, last.at+last.size-start)
	if _, err := f.ReadAt(b, int64(start)); err != nil && err != io.EOF {
		return nil, err
	}
	entries := make([]*raft.Log, len(places))
	for i, p := range places {
		entry := b[p.at-start:][:p.size]
		entries[i], _ = parseEntry(entry)
		if entries[i] == nil || f.locationOf(entry, int64(p.at), p.before) != p {
			return nil, fmt.Errorf("%w: %s: entry at %d", ErrDamaged, f.Name(), p.at)
		}
	}
	return entries, nil
}

// record returns the entries of the record at a byte offset, or nil if there is none.
func (f *file) record(b []byte, at int64) []byte {
	if at+recordHeader > int64(len(b)) {
		return nil
	}
	b = b[at:]
	n := int64(binary.LittleEndian.Uint32(b))
	if binary.LittleEndian.Uint64(b[8:]) != f.generation || n == 0 || recordHeader+n > int64(len(b)) {
		return nil
	}
	if crc32.Checksum(b[8:recordHeader+n], castagnoli) != binary.LittleEndian.Uint32(b[4:]) {
		return nil
	}
	return b[recordHeader : recordHeader+n]
}

// begin makes the file empty.  The header is durable together with the first record, or at once if it
// had a last index: [file.forgetLast] relies on the disk having none that the memory lacks.
func (f *file) begin(generation uint64) error {
	f.saving.Lock()
	defer f.saving.Unlock()
	hadLast := f.last > 0
	f.header, f.end = header{count: f.count, generation: generation}, headerBytes
	if hadLast {
		return f.saveHeaderLocked()
	}
	return f.writeHeader()
}

// finish durably marks the file's entries as obsolete. last is the log store's last index, or 0.
func (f *file) finish(last uint64) error {
	return f.saveHeader(func(h *header) { h.finished, h.last = true, last })
}

// forgetLast durably removes the log store's last index from the header, if it is at most high.
func (f *file) forgetLast(high uint64) error {
	f.saving.Lock()
	defer f.saving.Unlock()
	if f.last == 0 || f.last > high {
		return nil
	}
	f.last = 0
	return f.saveHeaderLocked()
}

// truncate frees the disk space of a finished file.
func (f *file) truncate() error {
	f.length = headerBytes
	return f.Truncate(headerBytes)
}

// saveHeader changes the header, and returns when it is on the disk.
func (f *file) saveHeader(change func(*header)) error {
	f.saving.Lock()
	defer f.saving.Unlock()
	change(&f.header)
	return f.saveHeaderLocked()
}

func (f *file) saveHeaderLocked() error {
	if err := f.writeHeader(); err != nil {
		return err
	}
	return host.SyncData(f.File)
}

func (f *file) writeHeader() error {
	b := append(append(make([]byte, 0, headerBytes), fileMagic...), byte(f.count-1))
	b = binary.LittleEndian.AppendUint64(b, f.generation)
	var state uint64
	if f.finished {
		state = 1 + f.last
	} else if f.cut > 0 {
		state = cutBit + f.cut
	}
	b = binary.LittleEndian.AppendUint64(b, state)
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	_, err := host.WriteAt(f.File, b, 0)
	return err
}

// encode builds the file's next record in the buffer room, and returns it with the future locations
// of its entries.
func (f *file) encode(room []byte, entries []*raft.Log) (record []byte, places []location) {
	b := binary.LittleEndian.AppendUint64(append(room, make([]byte, 8)...), f.generation)
	sum := crc32.Checksum(b[8:], castagnoli)
	places = make([]location, len(entries))
	for i, l := range entries {
		at := len(b)
		b = appendEntry(b, l)
		places[i] = f.locationOf(b[at:], f.end+int64(at), sum)
		sum = places[i].after
	}
	binary.LittleEndian.PutUint32(b, uint32(len(b)-recordHeader))
	binary.LittleEndian.PutUint32(b[4:], sum)
	return b, places
}

// append writes a record and returns when it is on the disk.
func (f *file) append(record []byte) error {
	if _, err := host.WriteAt(f.File, record, f.end); err != nil {
		return err
	}
	f.end += int64(len(record))
	if f.end > f.length {
		f.length = f.end
		if len(record) < growBytes/8 { // for large records, preallocation costs more than it saves
			if err := f.grow(); err != nil {
				return err
			}
		}
	}
	return host.SyncData(f.File)
}

// zeros is the chunk with which files are preallocated.  It is small, because Linux caches the data
// of one write call in one folio.  With 1 MB folios, each later write and sync took a fifth more CPU.
var zeros [64 << 10]byte

// grow adds zeros up to the next multiple of growBytes.
func (f *file) grow() error {
	for f.length%growBytes != 0 {
		n, err := host.WriteAt(f.File, zeros[f.length%int64(len(zeros)):], f.length)
		f.length += int64(n)
		if err != nil {
			return err
		}
	}
	return nil
}

func size(l *raft.Log) int64 { return int64(entryHeader + len(l.Data) + len(l.Extensions)) }

func appendEntry(b []byte, l *raft.Log) []byte {
	b = binary.LittleEndian.AppendUint64(b, l.Index)
	b = binary.LittleEndian.AppendUint64(b, l.Term)
	at := int64(math.MinInt64) // the zero time
	if !l.AppendedAt.IsZero() {
		at = l.AppendedAt.UnixNano()
	}
	b = binary.LittleEndian.AppendUint64(b, uint64(at))
	b = binary.LittleEndian.AppendUint32(b, uint32(len(l.Data)))
	b = binary.LittleEndian.AppendUint32(b, uint32(len(l.Extensions)))
	b = append(b, byte(l.Type))
	return append(append(b, l.Data...), l.Extensions...)
}

// parseEntry returns the first entry and what follows it, or nil if b is too short.
func parseEntry(b []byte) (*raft.Log, []byte) {
	if len(b) < entryHeader {
		return nil, nil
	}
	l := &raft.Log{
		Index: binary.LittleEndian.Uint64(b), Term: binary.LittleEndian.Uint64(b[8:]), Type: raft.LogType(b[32]),
	}
	if at := int64(binary.LittleEndian.Uint64(b[16:])); at != math.MinInt64 {
		l.AppendedAt = time.Unix(0, at)
	}
	data, extensions := uint64(binary.LittleEndian.Uint32(b[24:])), uint64(binary.LittleEndian.Uint32(b[28:]))
	b = b[entryHeader:]
	if data+extensions > uint64(len(b)) {
		return nil, nil
	}
	if data > 0 {
		l.Data = b[:data:data]
	}
	b = b[data:]
	if extensions > 0 {
		l.Extensions = b[:extensions:extensions]
	}
	return l, b[extensions:]
}

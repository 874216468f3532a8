package journal

import (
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
)

// A file begins with a header, and records follow.  All numbers are little endian.
//
//	8 bytes  fileMagic
//	8 bytes  generation: the number of times that any of the two files was begun anew
//	8 bytes  0, or once all entries are in the log store: 1 + the index of its last entry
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
// journey to the disk (fdatasync).  One that also changes the file's length costs two.
const (
	fileMagic    = "pyrojnl\x01"
	headerBytes  = 28
	recordHeader = 16
	entryHeader  = 33
	growBytes    = 1 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ErrDamaged means that entries are lost which were on the disk.
var ErrDamaged = errors.New("journal damaged")

// file is one of the two files of a journal.
type file struct {
	*os.File
	generation uint64
	moved      bool // all of its entries are in the log store
	// last is the index of the last entry that the log store had when this file's had moved.  It is
	// 0 if later entries may have been deleted since.
	last   uint64
	end    int64 // of the last record
	length int64
	buf    []byte
}

// openFile opens a file and returns the entries that are not in the log store yet.
func openFile(path string, flag int) (_ *file, entries []*raft.Log, err error) {
	f := &file{}
	if f.File, err = os.OpenFile(path, flag, 0); errors.Is(err, fs.ErrNotExist) {
		return nil, nil, fmt.Errorf("%w: %s: missing", ErrDamaged, path)
	} else if err != nil {
		return nil, nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, f.Close())
		}
	}()
	b, err := io.ReadAll(f)
	if err != nil {
		return nil, nil, err
	}
	f.length = int64(len(b))
	if len(b) < headerBytes || string(b[:8]) != fileMagic ||
		crc32.Checksum(b[:24], castagnoli) != binary.LittleEndian.Uint32(b[24:]) {
		return nil, nil, fmt.Errorf("%w: %s: header % x", ErrDamaged, path, b[:min(len(b), headerBytes)])
	}
	f.generation = binary.LittleEndian.Uint64(b[8:])
	if moved := binary.LittleEndian.Uint64(b[16:]); moved > 0 {
		f.moved, f.last = true, moved-1
	} else {
		entries, err = f.parse(b)
	}
	return f, entries, err
}

// parse returns the entries of all records.  The write that a crash has interrupted may have left a
// part of a record.  Nothing was written after that part, so a sound record behind it means damage.
func (f *file) parse(b []byte) (entries []*raft.Log, err error) {
	f.end = headerBytes
	for {
		body := f.record(b, f.end)
		if body == nil {
			break
		}
		f.end += recordHeader + int64(len(body))
		for len(body) > 0 {
			var l *raft.Log
			if l, body = parseEntry(body); l == nil {
				return nil, fmt.Errorf("%w: %s: entry in a record that ends at %d", ErrDamaged, f.Name(), f.end)
			}
			entries = append(entries, l)
		}
	}
	for at := f.end + 1; at+recordHeader < int64(len(b)); at++ {
		if f.record(b, at) != nil {
			return nil, fmt.Errorf("%w: %s: record at %d", ErrDamaged, f.Name(), f.end)
		}
	}
	return entries, nil
}

// record returns the entries of the record at a place, or nil if there is none.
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

// begin makes the file empty.  The header is durable together with the first record.
func (f *file) begin(generation uint64) error {
	f.generation, f.moved, f.last, f.end = generation, false, 0, headerBytes
	return f.writeHeader()
}

// finish notes that the log store has all entries, and which one is its last.
func (f *file) finish(last uint64) error {
	f.moved, f.last = true, last
	if err := f.writeHeader(); err != nil {
		return err
	}
	return syncData(f.File)
}

func (f *file) writeHeader() error {
	b := append(make([]byte, 0, headerBytes), fileMagic...)
	b = binary.LittleEndian.AppendUint64(b, f.generation)
	moved := uint64(0)
	if f.moved {
		moved = 1 + f.last
	}
	b = binary.LittleEndian.AppendUint64(b, moved)
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	_, err := f.WriteAt(b, 0)
	f.length = max(f.length, headerBytes)
	return err
}

// append writes entries and returns when they are on the disk.
func (f *file) append(logs []*raft.Log) error {
	b := append(f.buf[:0], make([]byte, 8)...)
	b = binary.LittleEndian.AppendUint64(b, f.generation)
	for _, l := range logs {
		b = appendEntry(b, l)
	}
	binary.LittleEndian.PutUint32(b, uint32(len(b)-recordHeader))
	binary.LittleEndian.PutUint32(b[4:], crc32.Checksum(b[8:], castagnoli))
	n := int64(len(b))
	if f.end+n > f.length {
		f.length = (f.end + n + growBytes - 1) / growBytes * growBytes
		b = append(b, make([]byte, f.length-f.end-n)...)
	}
	if f.buf = b; cap(b) > 2*growBytes {
		f.buf = nil
	}
	if _, err := f.WriteAt(b, f.end); err != nil {
		return err
	}
	f.end += n
	return syncData(f.File)
}

func size(l *raft.Log) int { return entryHeader + len(l.Data) + len(l.Extensions) }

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
	if b = b[entryHeader:]; data+extensions > uint64(len(b)) {
		return nil, nil
	}
	if data > 0 {
		l.Data = b[:data:data]
	}
	if b = b[data:]; extensions > 0 {
		l.Extensions = b[:extensions:extensions]
	}
	return l, b[extensions:]
}

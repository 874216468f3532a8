// Package pyrodb reads the database of a stock name server: the SQLite file of "pyro5-ns -s
// sql:FILE", or of Pyro4's.
//
// It parses the file format (https://sqlite.org/fileformat2.html) directly, and reads only the name
// server's two tables.  A library for SQLite would make the program a fifth larger, for a file that
// is read once.
package pyrodb

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
)

// Name is an entry of the name server.
type Name struct {
	Name, URI string
	Tags      []string // sorted
}

// ErrFormat is the error for a file that is not a name server's database, or is corrupt.
var ErrFormat = errors.New("no sound database of a Pyro name server")

// magic begins every SQLite file.
const magic = "SQLite format 3\x00"

const headerBytes = 100 // size of the file header, at the start of page 1

// Is reports whether a file begins as an SQLite database.
func Is(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	b := make([]byte, len(magic))
	_, err = io.ReadFull(f, b)
	return err == nil && string(b) == magic
}

// Read returns the names in a database, sorted.  The name server must have shut down gracefully:
// Read refuses a database that has a journal of unfinished writes.
func Read(path string) ([]Name, error) {
	for _, journal := range []string{path + "-journal", path + "-wal"} {
		info, err := os.Stat(journal)
		if err == nil && info.Size() > 0 {
			return nil, fmt.Errorf("%s has unfinished changes in %s: start its name server once more, and stop it", path, journal)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	names, err := parse(b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %w", path, ErrFormat, err)
	}
	return names, nil
}

func parse(b []byte) ([]Name, error) {
	d, err := open(b)
	if err != nil {
		return nil, err
	}
	roots := map[string]uint32{}
	// Columns: type, name, name of the table, root page, SQL.
	err = d.table(1, func(_ int64, row []value) error {
		if len(row) >= 4 && row[0].text() == "table" {
			roots[row[1].text()] = uint32(row[3].number)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	root, ok := roots["pyro_names"]
	if !ok {
		return nil, errors.New("it has no table pyro_names")
	}
	tags := map[int64][]string{} // keyed by the name's row id
	tagged, hasIDs := roots["pyro_metadata"]
	if hasIDs {
		// Columns: id of the name, tag.
		err = d.table(tagged, func(_ int64, row []value) error {
			if len(row) < 2 {
				return errors.New("a tag has no text")
			}
			tags[row[0].number] = append(tags[row[0].number], row[1].text())
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	var names []Name
	// Columns: id (the row id), name, URI.  Databases that predate tags have no id column.
	err = d.table(root, func(id int64, row []value) error {
		if hasIDs && len(row) > 0 {
			row = row[1:]
		}
		if len(row) < 2 {
			return errors.New("a name has no URI")
		}
		slices.Sort(tags[id])
		names = append(names, Name{row[0].text(), row[1].text(), slices.Compact(tags[id])})
		return nil
	})
	slices.SortFunc(names, func(a, b Name) int { return cmp.Compare(a.Name, b.Name) })
	return names, err
}

// database is the whole file.
type database struct {
	b        []byte
	pageSize int
	usable   int // bytes of a page that hold data
	visited  int // pages read; more than the file has means a cycle
}

func open(b []byte) (*database, error) {
	if len(b) < headerBytes || string(b[:len(magic)]) != magic {
		return nil, errors.New("it does not begin as an SQLite file")
	}
	d := &database{b: b, pageSize: int(binary.BigEndian.Uint16(b[16:]))}
	if d.pageSize == 1 {
		d.pageSize = 1 << 16
	}
	d.usable = d.pageSize - int(b[20])
	if d.pageSize < 512 || d.usable < 480 {
		return nil, fmt.Errorf("pages of %d bytes", d.pageSize)
	}
	if encoding := binary.BigEndian.Uint32(b[56:]); encoding != 1 {
		return nil, fmt.Errorf("text encoding %d, want 1, which is UTF-8", encoding)
	}
	return d, nil
}

func (d *database) page(n uint32) ([]byte, error) {
	d.visited++
	end := int(n) * d.pageSize
	if n == 0 || end > len(d.b) || d.visited > len(d.b)/d.pageSize*2 {
		return nil, fmt.Errorf("page %d of %d", n, len(d.b)/d.pageSize)
	}
	return d.b[end-d.pageSize : end], nil
}

// The kinds of pages in the tree of a table.
const (
	interiorPage = 0x05
	leafPage     = 0x0d
)

// table calls f for each row of the table whose tree begins at a page.
func (d *database) table(root uint32, f func(id int64, row []value) error) error {
	page, err := d.page(root)
	if err != nil {
		return err
	}
	at := 0
	if root == 1 {
		at = headerBytes
	}
	header := page[at:]
	kind, cells := header[0], int(binary.BigEndian.Uint16(header[3:]))
	pointers := header[8:]
	if kind == interiorPage {
		pointers = header[12:]
	} else if kind != leafPage {
		return fmt.Errorf("page %d is of kind %#x", root, kind)
	}
	if 2*cells > len(pointers) {
		return fmt.Errorf("page %d: %d cells", root, cells)
	}
	for i := range cells {
		start := int(binary.BigEndian.Uint16(pointers[2*i:]))
		if start+4 > d.usable {
			return fmt.Errorf("page %d: cell at byte %d", root, start)
		}
		cell := page[start:d.usable]
		if kind == interiorPage {
			err = d.table(binary.BigEndian.Uint32(cell), f)
		} else {
			err = d.row(cell, f)
		}
		if err != nil {
			return err
		}
	}
	if kind == interiorPage {
		return d.table(binary.BigEndian.Uint32(header[8:]), f)
	}
	return nil
}

// row reads the row in a cell: its size, its row id, and the record.  A long record continues in
// overflow pages.
func (d *database) row(cell []byte, f func(id int64, row []value) error) error {
	r := &reader{b: cell}
	size, id := r.varint(), r.varint()
	if r.failed || size > uint64(len(d.b)) {
		return errors.New("a row is cut off")
	}
	here := d.local(int(size))
	if here > len(r.b) {
		return fmt.Errorf("row %d is cut off", id)
	}
	record := r.b[:here]
	if here < int(size) {
		if here+4 > len(r.b) {
			return fmt.Errorf("row %d is cut off", id)
		}
		record = bytes.Clone(record)
		for next := binary.BigEndian.Uint32(r.b[here:]); len(record) < int(size); {
			page, err := d.page(next)
			if err != nil {
				return err
			}
			record = append(record, page[4:min(d.usable, 4+int(size)-len(record))]...)
			next = binary.BigEndian.Uint32(page)
		}
	}
	row, err := values(record)
	if err != nil {
		return fmt.Errorf("row %d: %w", id, err)
	}
	return f(int64(id), row)
}

// local returns how many bytes of a record of that size are in the cell itself.
func (d *database) local(size int) int {
	if size <= d.usable-35 {
		return size
	}
	least := (d.usable-12)*32/255 - 23
	if n := least + (size-least)%(d.usable-4); n <= d.usable-35 {
		return n
	}
	return least
}

// value is the value of one column: a number or bytes.
type value struct {
	number int64
	bytes  []byte
}

func (v value) text() string { return string(v.bytes) }

// values reads a record: the size of its header, the types of the columns, and their values.
func values(record []byte) ([]value, error) {
	r := &reader{b: record}
	size := r.varint()
	used := len(record) - len(r.b)
	if r.failed || size < uint64(used) || size > uint64(len(record)) {
		return nil, errors.New("bad header")
	}
	types, body := &reader{b: record[used:size]}, &reader{b: record[size:]}
	var row []value
	for len(types.b) > 0 && !types.failed {
		switch t := types.varint(); {
		case t >= 12:
			row = append(row, value{bytes: body.take((t - 12) / 2)})
		case t >= 10:
			return nil, fmt.Errorf("column of type %d", t)
		case t == 9:
			row = append(row, value{number: 1})
		default: // types 1 to 6 are integers, 0 is NULL, 7 is a float (unused here), 8 is the integer 0
			row = append(row, value{number: body.integer([]uint64{0, 1, 2, 3, 4, 6, 8, 8, 0}[t])})
		}
	}
	if types.failed || body.failed {
		return nil, errors.New("cut off")
	}
	return row, nil
}

// reader consumes bytes from the start of b.  If failed is set, its results are invalid.
type reader struct {
	b      []byte
	failed bool
}

func (r *reader) take(n uint64) []byte {
	if n > uint64(len(r.b)) {
		r.failed, r.b = true, nil
		return nil
	}
	b := r.b[:n]
	r.b = r.b[n:]
	return b
}

// integer reads a signed number of n bytes.
func (r *reader) integer(n uint64) int64 {
	var v int64
	for i, b := range r.take(n) {
		if i == 0 {
			v = int64(int8(b))
		} else {
			v = v<<8 | int64(b)
		}
	}
	return v
}

// varint reads an SQLite varint of one to nine bytes, big-endian.  The first eight bytes contribute
// seven bits each, and the ninth contributes eight.
func (r *reader) varint() uint64 {
	var v uint64
	for i := range 9 {
		b := r.take(1)
		if r.failed {
			return 0
		}
		if i == 8 {
			return v<<8 | uint64(b[0])
		}
		v = v<<7 | uint64(b[0]&0x7f)
		if b[0] < 0x80 {
			break
		}
	}
	return v
}

package protocol

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// A list of names is a dict with five values for each name, and to write, check and read those is
// most of what it costs.  So clients of this project ask for blocks: a list of texts, each with
// dozens of entries.  They ask by giving InBlocks for the parameter return_metadata.  Other name
// servers take that for true and send the dict, as does this one in other formats than msgpack.
// A list of more than one page is an item stream in every format, see [pageBytes].
//
//	entry = text text ( number ":" text... | "=" )    name, URI, and so many tags
//	text  = number ":" bytes                          so many bytes
//
// Numbers are decimal.  "=" stands for the tags of the entry before, in the same block.
const InBlocks = "blocks"

// BlockBytes is about the size of a block.  A program that keeps an entry keeps its whole block.
const BlockBytes = 3 << 10

// BlockWriter makes blocks.  The zero value is ready.
type BlockWriter struct {
	blocks []string
	bytes  int // in blocks
	next   []byte
	tags   []string // of the last entry in next
}

// Add adds an entry, whose tags must be sorted.
func (w *BlockWriter) Add(name, uri string, tags []string) {
	b := appendText(appendText(w.next, name), uri)
	if len(w.next) > 0 && slices.Equal(tags, w.tags) {
		b = append(b, '=')
	} else {
		b = appendNumber(b, len(tags))
		for _, tag := range tags {
			b = appendText(b, tag)
		}
	}
	if w.next, w.tags = b, tags; len(b) >= BlockBytes {
		w.End()
	}
}

// Len returns the size of the finished blocks in bytes.
func (w *BlockWriter) Len() int { return w.bytes }

// End returns the blocks with all entries so far.
func (w *BlockWriter) End() []string {
	if len(w.next) > 0 {
		w.bytes += len(w.next)
		w.blocks, w.next = append(w.blocks, string(w.next)), w.next[:0]
	}
	return w.blocks
}

func appendNumber(b []byte, n int) []byte { return append(strconv.AppendInt(b, int64(n), 10), ':') }

func appendText(b []byte, s string) []byte { return append(appendNumber(b, len(s)), s...) }

// blockReader reads the entries of a block.
type blockReader struct {
	rest   string
	tags   []string // of the latest entry
	broken bool
}

// next reads an entry.  Its tags are in r.tags until the next call.
func (r *blockReader) next() (name, uri string) {
	name, uri = r.text(), r.text()
	if r.rest != "" && r.rest[0] == '=' {
		r.rest = r.rest[1:]
		return name, uri
	}
	r.tags = r.tags[:0]
	for n := r.number(); n > 0 && !r.broken; n-- {
		r.tags = append(r.tags, r.text())
	}
	return name, uri
}

// number reads a number, which cannot be larger than the bytes that follow it.
func (r *blockReader) number() (n int) {
	for i := 0; i < len(r.rest) && n < len(r.rest)-i; i++ {
		if digit := r.rest[i] - '0'; digit <= 9 {
			n = 10*n + int(digit)
		} else if r.rest[i] == ':' && i > 0 {
			r.rest = r.rest[i+1:]
			return n
		} else {
			break
		}
	}
	r.rest, r.broken = "", true
	return 0
}

func (r *blockReader) text() (s string) {
	n := r.number()
	s, r.rest = r.rest[:n], r.rest[n:]
	return s
}

// ReadBlocks reads the answer to a list, in either form.
func ReadBlocks(d *expose.Decoder) ([]string, error) {
	if !d.IsList() {
		return readDict(d)
	}
	blocks := make([]string, d.List())
	for i := range blocks {
		blocks[i] = d.String()
	}
	if err := CheckBlocks(blocks); err != nil {
		return nil, err
	}
	return blocks, d.Err()
}

// CheckBlocks returns an error if a block cannot be read.
func CheckBlocks(blocks []string) error {
	var r blockReader
	for _, block := range blocks {
		for r.rest = block; r.rest != ""; {
			r.next()
		}
	}
	if r.broken {
		return errors.New("naming: list: the answer has a malformed block")
	}
	return nil
}

// record is an entry whose URI is still text.
type record struct {
	name, uri string
	tags      []string
}

// readDict makes blocks of a dict of names, each with a tuple of its URI and its tags.  It sorts
// the names, since a stock name server has an order of its own.
func readDict(d *expose.Decoder) ([]string, error) {
	d.ShareTexts()
	var names []record
	for n := d.Dict(); n > 0 && d.Err() == nil; n-- {
		f := record{name: d.String()}
		d.Tuple(2)
		f.uri = d.String()
		for range d.List() {
			f.tags = append(f.tags, d.String())
		}
		slices.Sort(f.tags)
		names = append(names, f)
	}
	slices.SortFunc(names, func(a, b record) int { return strings.Compare(a.name, b.name) })
	var w BlockWriter
	for _, f := range names {
		w.Add(f.name, f.uri, f.tags)
	}
	return w.End(), d.Err()
}

// EachEntry calls yield for the entries in blocks until it returns false.  It calls bad for those
// whose URIs cannot be read.  An [Entry] takes much more memory than its part of a block, so each
// is made when its turn has come.  The result is false if yield has returned false.
func EachEntry(blocks []string, yield func(string, Entry) bool, bad func(name string, err error)) bool {
	var r blockReader
	var room []string // for the tags of several entries
	for _, block := range blocks {
		for r.rest = block; r.rest != ""; {
			name, text := r.next()
			uri, err := python.ParseURI(text)
			if err != nil {
				bad(name, err)
				continue
			}
			var tags []string
			if n := len(r.tags); n > 0 {
				if n > len(room) {
					room = make([]string, max(n, 32))
				}
				tags, room = append(room[:0:n], r.tags...), room[n:]
			}
			if !yield(name, Entry{Name: name, URI: uri, Tags: tags}) {
				return false
			}
		}
	}
	return true
}

// EachRecord calls yield for the entries in blocks, with their URIs as text, until it returns false.
func EachRecord(blocks []string, yield func(name, uri string, tags []string) bool) {
	var r blockReader
	for _, block := range blocks {
		for r.rest = block; r.rest != ""; {
			if name, uri := r.next(); !yield(name, uri, slices.Clone(r.tags)) {
				return
			}
		}
	}
}

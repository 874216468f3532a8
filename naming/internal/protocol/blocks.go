package protocol

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// InBlocks is the value of the parameter return_metadata that asks for a list as blocks.
//
// The usual result is a dict with five values per name, and encoding and decoding those dominates
// its cost.  A block is one string that holds dozens of entries.  Stock name servers treat the value
// as True and send the dict, and so does ours with other serializers than msgpack.  A list of more
// than one page is an item stream of lists of blocks, with every serializer.
//
//	entry = text text ( number ":" text... | "=" )    name, URI, and that many tags
//	text  = number ":" bytes                          that many bytes
//
// Numbers are decimal.  "=" repeats the tags of the previous entry of the same block.
const InBlocks = "blocks"

// BlockBytes is the approximate size of a block.  An entry's strings point into its block, and keep
// all of it alive.
const BlockBytes = 3 << 10

// BlockWriter encodes entries as blocks.  The zero value is ready.
type BlockWriter struct {
	blocks []string
	bytes  int // total size of blocks
	next   []byte
	tags   []string // tags of the last entry in next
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
	w.next, w.tags = b, tags
	if len(b) >= BlockBytes {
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
	tags   []string // tags of the latest entry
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

// ReadBlocks decodes the result of a list call, whether blocks or a dict.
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

// readDict converts a dict of names, each with a tuple of URI and tags, to blocks.  It sorts the
// names, because a stock name server does not.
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

// EachEntry calls yield for the entries in blocks, and bad for those with a malformed URI.  It
// stops and returns false when yield does.  It builds each [Entry] on demand, because one takes
// much more memory than its encoding.
func EachEntry(blocks []string, yield func(string, Entry) bool, bad func(name string, err error)) bool {
	var r blockReader
	var room []string // one allocation for the tags of several entries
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

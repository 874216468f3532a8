package agents

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math/bits"
)

// A patch is a delta encoding of a new text against an old one.  It is a sequence of edits:
//
//	uvarint, bytes   literal bytes
//	uvarint          offset of a copy from the old text
//	uvarint          length of that copy
//
// diff finds them as LZ77 does, but looks for matches only in the old text, which has most of the
// new one.

const (
	minCopy   = 32 // shortest match that is worth a copy
	indexStep = 64 // distance between the indexed offsets of the old text
)

// diff returns a patch that turns old into text.  ok is false if it would exceed maxBytes.
func diff(old, text []byte, maxBytes int) (patch []byte, ok bool) {
	var places *index   // nil until it is needed
	done, ahead := 0, 0 // bytes of text that the patch covers; shift of the last copy
	for i := 0; i < len(text); {
		if len(patch)+i-done > maxBytes {
			return nil, false
		}
		from, n := i-ahead, 0 // after an edit in place, the old text continues at the same shift
		if from >= 0 && from < len(old) {
			n = common(old[from:], text[i:])
		}
		if n < minCopy && i-done >= minCopy && len(text)-i >= 8 {
			if places == nil {
				places = indexOf(old)
			}
			from = places.find(text[i:])
			n = common(old[from:], text[i:])
		}
		if n < minCopy {
			// The step grows with the length of the literal.  It is odd, so that it cannot miss all
			// indexed offsets.
			i += 1 + 2*((i-done)/256)
			continue
		}
		for i > done && from > 0 && text[i-1] == old[from-1] {
			i, from, n = i-1, from-1, n+1
		}
		patch = appendEdit(patch, text[done:i], from, n)
		ahead = i - from
		i += n
		done = i
	}
	if done < len(text) {
		patch = appendEdit(patch, text[done:], 0, 0)
	}
	return patch, len(patch) <= maxBytes
}

func appendEdit(patch, text []byte, from, n int) []byte {
	patch = append(binary.AppendUvarint(patch, uint64(len(text))), text...)
	return binary.AppendUvarint(binary.AppendUvarint(patch, uint64(from)), uint64(n))
}

// index is a hash table from eight bytes to one offset at which they may occur in a text.
type index struct {
	places []int32
	shift  int
}

func indexOf(text []byte) *index {
	size := bits.Len(uint(len(text) / indexStep))
	x := &index{make([]int32, 1<<size), 64 - size}
	for i := 0; i+8 <= len(text); i += indexStep {
		x.places[x.hash(text[i:])] = int32(i)
	}
	return x
}

func (x *index) hash(b []byte) uint64 {
	const odd = 0x9e3779b97f4a7c15 // 2^64 divided by the golden ratio
	return binary.LittleEndian.Uint64(b) * odd >> x.shift
}

func (x *index) find(b []byte) int { return int(x.places[x.hash(b)]) }

// common returns the length of the common prefix of a and b.
func common(a, b []byte) int {
	const block = 1 << 10 // bytes.Equal compares more at a time than the loop below it
	n, i := min(len(a), len(b)), 0
	for i+block <= n && bytes.Equal(a[i:i+block], b[i:i+block]) {
		i += block
	}
	for ; i+8 <= n; i += 8 {
		if d := binary.LittleEndian.Uint64(a[i:]) ^ binary.LittleEndian.Uint64(b[i:]); d != 0 {
			return i + bits.TrailingZeros64(d)/8
		}
	}
	for i < n && a[i] == b[i] {
		i++
	}
	return i
}

var errPatch = errors.New("agents: a patch that does not fit")

// apply applies a patch to an old text, and returns the new one.
func apply(old, patch []byte) ([]byte, error) {
	text := make([]byte, 0, len(old)+len(patch))
	number := func() int {
		n, size := binary.Uvarint(patch)
		if size <= 0 || n > uint64(max(len(old), len(patch))) {
			patch = nil
			return -1
		}
		patch = patch[size:]
		return int(n)
	}
	for len(patch) > 0 {
		n := number()
		if n < 0 || n > len(patch) {
			return nil, errPatch
		}
		text, patch = append(text, patch[:n]...), patch[n:]
		from, n := number(), number()
		if from < 0 || n < 0 || from > len(old)-n {
			return nil, errPatch
		}
		text = append(text, old[from:from+n]...)
	}
	return text, nil
}

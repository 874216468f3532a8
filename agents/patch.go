package agents

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math/bits"
)

// A patch makes a new text out of an old one.  It has these three things, again and again:
//
//	uvarint, bytes    what is new
//	uvarint           where the old text goes on
//	uvarint           for how many bytes
//
// diff finds them as LZ77 does, but looks for repetitions only in the old text, which has most of
// the new one.

const (
	minCopy   = 32 // bytes that are worth a copy
	indexStep = 64 // between the places of the old text that can be found
)

// diff returns a patch that makes text out of old.  ok is false if it would have more than
// maxBytes.
func diff(old, text []byte, maxBytes int) (patch []byte, ok bool) {
	var places *index   // nil until it is needed
	done, ahead := 0, 0 // what the patch makes already; how far the last copy was moved
	for i := 0; i < len(text); {
		if len(patch)+i-done > maxBytes {
			return nil, false
		}
		from, n := i-ahead, 0 // after a change in place, the old text goes on where it was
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
			// The more there is that is new, the larger the steps.  They are odd, so that they do
			// not miss all places that can be found.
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

// index knows where eight bytes are in a text, among others: it has one place for each hash.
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

// common returns how many bytes two texts have in common at their beginning.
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

// apply returns what a patch makes out of an old text.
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

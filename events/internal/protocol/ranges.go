package protocol

import (
	"fmt"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// RangesOf sorts offsets in place, and returns them as ranges.
func RangesOf(numbers []uint64) (ranges []fsm.Range) {
	slices.Sort(numbers)
	for _, n := range numbers {
		if last := len(ranges) - 1; last >= 0 && n <= ranges[last].Last+1 {
			ranges[last].Last = n
			continue
		}
		ranges = append(ranges, fsm.Range{First: n, Last: n})
	}
	return ranges
}

// AppendRanges encodes each range as two uvarints. The result is never nil, which Python would see
// as None.
func AppendRanges(b []byte, ranges []fsm.Range) []byte {
	if b == nil {
		b = []byte{}
	}
	for _, r := range ranges {
		b = varint.AppendUint(b, r.First, r.Last)
	}
	return b
}

// ParseRanges decodes and validates what [AppendRanges] wrote.
func ParseRanges(b []byte) (ranges []fsm.Range, err error) {
	r := varint.NewReader(b, ErrMalformed)
	for r.More() {
		x := fsm.Range{First: r.Uint(), Last: r.Uint()}
		if x.First == 0 || x.Last < x.First || len(ranges) == MaxInFlight {
			return nil, fmt.Errorf("range %d to %d: want at most %d, of numbers from 1", x.First, x.Last, MaxInFlight)
		}
		ranges = append(ranges, x)
	}
	return ranges, r.Err()
}

// InRanges reports whether one of the sorted ranges contains an offset.
func InRanges(sorted []fsm.Range, number uint64) bool {
	return (&fsm.Cursor{Acked: sorted}).IsAcked(number)
}

package workload

import (
	"crypto/sha256"
	"testing"
)

// TestSamples holds the checker itself to a few samples that it must tell apart.
func TestSamples(t *testing.T) {
	t.Parallel()
	at := func(node int, index uint64, sum byte) sample {
		return sample{node, replicated{index: index, sum: [sha256.Size]byte{sum}}}
	}
	for _, test := range []struct {
		name    string
		samples []sample
		want    bool
	}{
		{"the same bytes", []sample{at(0, 1, 1), at(0, 2, 2), at(1, 1, 1)}, true},
		{"other bytes", []sample{at(0, 1, 1), at(1, 1, 1), at(2, 1, 2)}, false},
		{"never at the same entry", []sample{at(0, 1, 1), at(1, 2, 1)}, false},
		{"one node alone", []sample{at(0, 1, 1), at(0, 1, 1)}, false},
	} {
		s := Samples{first: map[uint64]sample{}}
		for _, next := range test.samples {
			s.add(next)
		}
		if err := s.err(); (err == nil) != test.want {
			t.Errorf("%s: got %v, want success %t", test.name, err, test.want)
		}
	}
}

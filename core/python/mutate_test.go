package python

import (
	"encoding/hex"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/testutil/mutate"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// valueSources are messages of a serializer.
func valueSources(t *testing.T, s Serializer) [][]byte {
	t.Helper()
	var sources [][]byte
	for _, g := range goldenVectors(t) {
		if g.serializer == s && g.refused == "" && len(g.data) < 2000 {
			sources = append(sources, g.data)
		}
	}
	corpus, err := os.ReadFile("testdata/values.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(corpus)) {
		if part := strings.Split(line, "\t"); part[0] == s.Name() {
			data, err := hex.DecodeString(part[1])
			if err != nil {
				t.Fatal(err)
			}
			sources = append(sources, data)
		}
	}
	if s.Name() == "xml" {
		for _, v := range goldenValues() {
			data, err := s.AppendValue(nil, v)
			if err != nil {
				t.Fatal(err)
			}
			sources = append(sources, data)
		}
	}
	return sources
}

// TestMutatedValues has no t.Parallel, as it measures the memory that the program takes.  What can
// be read of spoilt messages is also written, and read as the same.
func TestMutatedValues(t *testing.T) {
	inputs := tier.Samples(mutate.Inputs)
	for _, s := range []Serializer{Serpent{}, Marshal{}, JSON{}, Msgpack{}, XML{}} {
		t.Run(s.Name(), func(t *testing.T) {
			m := mutate.Mutator{Rand: rand.New(rand.NewPCG(1, uint64(s.ID()))), Sources: valueSources(t, s)}
			refused := 0
			for range inputs {
				data := m.Next()
				before := heapAllocs()
				v, err := s.ParseValue(data)
				if grown, limit := heapAllocs()-before, uint64(1<<20+1024*len(data)); grown > limit {
					t.Errorf("%q: reading %d bytes took %d bytes of memory, want at most %d", data, len(data), grown, limit)
				}
				if err != nil {
					refused++
				} else {
					fuzzValue(t, s, v)
				}
				if r, err := s.ParseRequest(data); err == nil {
					fuzzRequest(t, s, r)
				}
			}
			if refused < inputs/4 || refused > inputs*99/100 {
				t.Errorf("%d of %d refused", refused, inputs)
			}
		})
	}
}

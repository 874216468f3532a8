package agents

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
)

// records returns a text like the state of an agent that has seen much.
func records(size int, seed uint64) []byte {
	var text []byte
	for random := rand.New(rand.NewPCG(seed, 1)); len(text) < size; {
		text = fmt.Appendf(text, `{"host": "site.%d", "stock": %d, "at": %f}, `, random.IntN(100), random.IntN(1000), random.Float64())
	}
	return text[:size]
}

func TestDiff(t *testing.T) {
	t.Parallel()
	old := records(1<<20, 1)
	join := func(parts ...[]byte) []byte { return bytes.Join(parts, nil) }
	zeros := make([]byte, 1<<20)
	for _, tt := range []struct {
		name      string
		old, text []byte
		most      int // bytes of the patch; 0 if there is to be none
	}{
		{"the same", old, old, 10},
		{"changed in place", old, join([]byte("!"), old[1:500_000], []byte("12345678"), old[500_008:]), 50},
		{"longer at its end", old, join(old, []byte("more")), 20},
		{"shorter at its beginning", old, old[1000:], 20},
		{"changed in several places", old, join([]byte("new"), old[10:300], old[500:700_000], records(100, 2), old[700_000:]), 400},
		{"turned round", old, join(old[500_000:], old[:500_000]), 100},
		{"without any difference inside", zeros, join(zeros[:1000], []byte("?"), zeros[1000:]), 100},
		{"short", []byte("a"), []byte("bc"), 10},
		{"from nothing", nil, []byte("something"), 20},
		{"to nothing", old, nil, 1},
		{"all new", old, records(1<<20, 3), 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			patch, ok := diff(tt.old, tt.text, len(old)/8)
			if ok != (tt.most > 0) || len(patch) > tt.most {
				t.Fatalf("got a patch of %d bytes, %t, want at most %d", len(patch), ok, tt.most)
			}
			if !ok {
				return
			}
			if got, err := apply(tt.old, patch); err != nil || !bytes.Equal(got, tt.text) {
				t.Errorf("got %d bytes, %v, want other %d", len(got), err, len(tt.text))
			}
		})
	}
}

// FuzzDiff: what diff makes, apply undoes, and apply takes anything.
func FuzzDiff(f *testing.F) {
	old := records(200, 1)
	f.Add(old, append([]byte("x"), old[3:]...))
	f.Add([]byte{}, []byte{1, 0, 0})
	f.Fuzz(func(t *testing.T, old, text []byte) {
		patch, ok := diff(old, text, 1<<20)
		if got, err := apply(old, patch); !ok || err != nil || !bytes.Equal(got, text) {
			t.Errorf("%q to %q: got %q, %t, %v", old, text, got, ok, err)
		}
		_, _ = apply(old, text)
	})
}

func BenchmarkDiff(b *testing.B) {
	old := records(1<<20, 1)
	for name, text := range map[string][]byte{"little": append([]byte("12345678"), old[8:]...), "all": records(1<<20, 2)} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(1 << 20)
			for b.Loop() {
				diff(old, text, len(old)/8)
			}
		})
	}
}

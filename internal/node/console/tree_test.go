package console

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

func registryWith(t testing.TB, entries, groups []string) *fsm.View {
	t.Helper()
	s := fsm.New()
	var commands []fsm.Command
	for _, name := range entries {
		commands = append(commands, fsm.Command{Kind: fsm.KindRegister, Name: name, URI: "PYRO:x@h:1"})
	}
	for _, name := range groups {
		commands = append(commands, fsm.Command{Kind: fsm.KindJoin, Name: name, Member: fsm.Member{ID: "m", URI: "PYRO:x@h:1"}})
	}
	index := uint64(0)
	for part := range slices.Chunk(commands, 1000) {
		entry, err := fsm.EncodeEntry(part)
		if err != nil {
			t.Fatal(err)
		}
		index++
		if _, err := s.Apply(index, entry); err != nil {
			t.Fatal(err)
		}
	}
	return s.View()
}

// plainChildren does what children does, without a thought for time.
func plainChildren(names []string, under string) (labels []string, counts map[string]int) {
	counts = map[string]int{}
	for _, name := range names {
		if rest, ok := strings.CutPrefix(name, under); ok {
			if head, _, found := strings.Cut(rest, "."); found {
				rest = head + "."
			}
			counts[under+rest]++
		}
	}
	for name := range counts {
		labels = append(labels, name)
	}
	slices.Sort(labels)
	return labels, counts
}

// TestChildren compares pages of random trees with a simple model.
func TestChildren(t *testing.T) {
	t.Parallel()
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 1))
		var all [2][]string // entries and groups
		seen := map[string]bool{}
		for range r.IntN(60) {
			parts := make([]string, 1+r.IntN(3))
			for i := range parts {
				parts[i] = []string{"a", "b", "a-b", "A", "", "ü"}[r.IntN(6)]
			}
			if name := strings.Join(parts, "."); name != "" && !seen[name] {
				seen[name] = true
				kind := r.IntN(2)
				all[kind] = append(all[kind], name)
			}
		}
		v, names := registryWith(t, all[0], all[1]), slices.Concat(all[0], all[1])
		for _, under := range []string{"", "a.", "a.b."} {
			want, counts := plainChildren(names, under)
			limit := 1 + r.IntN(5)
			var got []string
			for after, more := "", true; more; {
				var items []item
				items, _, more = children(v, under, after, limit)
				for _, x := range items {
					if got = append(got, x.Name); x.IsBranch() && x.Names != counts[x.Name] {
						t.Errorf("seed %d: branch %q has %d names, want %d", seed, x.Name, x.Names, counts[x.Name])
					}
					after = x.Name
				}
				if len(items) == 0 && more {
					t.Fatalf("seed %d: no items, and more of them", seed)
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("seed %d, below %q: got %q, want %q", seed, under, got, want)
			}
		}
	}
}

// BenchmarkTree looks at a registry of 100,000 names.
func BenchmarkTree(b *testing.B) {
	names := make([]string, 100_000)
	for i := range names {
		names[i] = fmt.Sprintf("site%02d.hall%d.machine%05d", i%50, i/50%10, i)
	}
	v := registryWith(b, names, nil)
	b.Run("children", func(b *testing.B) {
		for b.Loop() {
			children(v, "", "", maxItems)
		}
	})
	b.Run("search", func(b *testing.B) {
		for b.Loop() {
			search(v, "machine0777", "", maxItems, nil)
		}
	})
}

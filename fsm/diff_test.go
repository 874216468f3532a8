package fsm

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
)

// TestChangedKeys compares the difference of two trees with that of a search through all keys.
func TestChangedKeys(t *testing.T) {
	t.Parallel()
	const keys = 400
	r := rand.New(rand.NewPCG(1, 2))
	var now tree[string, int]
	for round := range 200 {
		old := now
		for range r.IntN(20) {
			if key := strconv.Itoa(r.IntN(keys)); r.IntN(200) < round {
				now = now.remove(key)
			} else {
				now = now.put(key, 1+r.IntN(3))
			}
		}
		var want []string
		for i := range keys {
			key := strconv.Itoa(i)
			before, _ := old.get(key)
			if after, _ := now.get(key); before != after {
				want = append(want, key)
			}
		}
		slices.Sort(want)
		if got := slices.Sorted(changedKeys(old, now)); !slices.Equal(got, want) {
			t.Fatalf("round %d: got %q, want %q", round, got, want)
		}
	}
}

func TestChangedKeysSkipsSharedNodes(t *testing.T) {
	t.Parallel()
	var old tree[string, int]
	for i := range 2000 {
		old = old.put(strconv.Itoa(i), i)
	}
	visited := 0
	old.put("1000", -1).root.unshared(old, func(string, int) bool {
		visited++
		return true
	})
	if visited == 0 || visited > maxKeys {
		t.Errorf("visited %d values for one change, want those of one leaf", visited)
	}
}

package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand"
	"slices"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

func TestTreeAgainstMap(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewSource(*seed))
	type version struct {
		tree tree[string, int]
		twin map[string]int
	}
	var v version
	v.twin = map[string]int{}
	var old []version
	steps := tier.Samples(12_000)
	for step := range steps {
		if step%7 == 0 { // what was made before must not change, what is made from now on may
			old = append(old, version{v.tree, maps.Clone(v.twin)})
			v.tree.edit = uint64(step/7) * uint64(r.Intn(2))
		}
		key := fmt.Sprint(r.Intn(2000))
		if r.Intn(5) < 1+step/(steps/4)%2*3 { // now growing, now shrinking
			v.tree = v.tree.remove(key)
			delete(v.twin, key)
		} else {
			v.tree = v.tree.put(key, step+1)
			v.twin[key] = step + 1
		}
		if got, ok := v.tree.get(key); ok != (v.twin[key] != 0) || got != v.twin[key] {
			t.Fatalf("seed %d step %d: get %q = %d, %t, want %d", *seed, step, key, got, ok, v.twin[key])
		}
	}
	for i, v := range append(old, v) { // the old versions are what they were
		checkTree(t, fmt.Sprintf("seed %d version %d", *seed, i), v.tree, v.twin)
	}
}

func checkTree(t *testing.T, what string, tr tree[string, int], want map[string]int) {
	t.Helper()
	keys := slices.Sorted(maps.Keys(want))
	if tr.len() != len(keys) {
		t.Fatalf("%s: len %d, want %d", what, tr.len(), len(keys))
	}
	var got []string
	for k, v := range tr.all() {
		if got = append(got, k); v != want[k] {
			t.Fatalf("%s: %q has %d, want %d", what, k, v, want[k])
		}
	}
	if !slices.Equal(got, keys) {
		t.Fatalf("%s: keys %q, want %q", what, got, keys)
	}
	for _, from := range []string{"", "2", "25", "250", "3", "9999"} {
		got = nil
		for k := range tr.from(from) {
			got = append(got, k)
		}
		i, _ := slices.BinarySearch(keys, from)
		if !slices.Equal(got, keys[i:]) {
			t.Fatalf("%s: from %q: %q, want %q", what, from, got, keys[i:])
		}
	}
	checkNodes(t, what, tr.root, depth(tr.root)-1)
}

// checkNodes checks the shape of a tree: leaves are equally deep, no node is empty or too large,
// and keys are where branch looks for them.
func checkNodes(t *testing.T, what string, n *treeNode[string, int], level int) {
	t.Helper()
	if n == nil {
		return
	}
	if len(n.keys) == 0 || len(n.keys) > maxKeys || level > 0 != (n.children != nil) {
		t.Fatalf("%s: node with %d keys %d levels above the leaves", what, len(n.keys), level)
	}
	for i, child := range n.children {
		for _, key := range child.keys[min(1, level-1):] {
			if n.branch(key) != i {
				t.Fatalf("%s: %q is in child %d, not %d of %q", what, key, i, n.branch(key), n.keys)
			}
		}
		checkNodes(t, what, child, level-1)
	}
}

// Whatever the order of the keys, the tree stays shallow: an attacker cannot make it a list.
func TestTreeStaysShallow(t *testing.T) {
	t.Parallel()
	const n = 20_000
	orders := map[string]func(i int) int{
		"ascending":   func(i int) int { return i },
		"descending":  func(i int) int { return n - i },
		"alternating": func(i int) int { return i*(i%2*2-1) + n },
	}
	for name, order := range orders {
		var tr tree[int, bool]
		for i := range n {
			tr = tr.put(order(i), true)
		}
		if d := depth(tr.root); d > 5 { // nodes are at least half full, but for the last ones
			t.Errorf("%s: depth %d of %d keys", name, d, n)
		}
	}
}

func depth[K cmp.Ordered, V any](n *treeNode[K, V]) int {
	switch {
	case n == nil:
		return 0
	case n.children == nil:
		return 1
	}
	return 1 + depth(n.children[0])
}

func TestTreeOf(t *testing.T) {
	t.Parallel()
	var pairs []pair[string, int]
	want := map[string]int{}
	for i := range 200 {
		checkTree(t, fmt.Sprint(i, " pairs"), treeOf(pairs), want)
		key := fmt.Sprintf("%04d", i)
		pairs = append(pairs, pair[string, int]{key, i + 1})
		want[key] = i + 1
	}
}

func TestTreeIterationStops(t *testing.T) {
	t.Parallel()
	var tr tree[int, int]
	for i := range 100 {
		tr = tr.put(i, i)
	}
	var got []int
	for k := range tr.from(40) {
		if got = append(got, k); k == 42 {
			break
		}
	}
	if want := []int{40, 41, 42}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

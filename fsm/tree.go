package fsm

import (
	"cmp"
	"iter"
	"slices"
)

// tree is a persistent ordered map.  put and remove return a new tree, which shares all but one
// path of nodes with the old one and leaves that unchanged.  The zero value is empty.
//
// While a log entry is applied, edit is set to a mark, and nodes with the same mark are changed in
// place: the first command that reaches a node copies it, and the others find the copy.  So after
// put or remove, use only the new tree, and do not change a tree while iterating over it.  Views
// for readers have no mark, and once a reader has got one the next log entry uses a new mark, so
// what a reader can see never changes. (Clojure calls this a transient.)
//
// It is a B+ tree: values are in the leaves, which all have the same depth whatever the order of
// insertion.  So a client that chooses the names cannot make the tree slow.
type tree[K cmp.Ordered, V any] struct {
	root  *treeNode[K, V]
	count int
	edit  uint64 // the edit mark; zero means that every change copies
}

// treeNode is a leaf with a value for each key, or an inner node with a child for each key.  Child i
// holds the keys in [keys[i], keys[i+1]). keys[0] is not a bound: every key below keys[1] belongs to
// the first child.
type treeNode[K cmp.Ordered, V any] struct {
	edit     uint64
	keys     []K
	values   []V
	children []*treeNode[K, V]
}

const (
	maxKeys = 16 // keys per node
	// minKeys is the number below which a node is joined with a neighbour, if one node can hold
	// both.
	minKeys = maxKeys / 4
)

func (t tree[K, V]) len() int { return t.count }

// find returns the index of key in a leaf, or where it would be.
func (n *treeNode[K, V]) find(key K) (int, bool) {
	i := after(n.keys, key)
	if i > 0 && n.keys[i-1] == key {
		return i - 1, true
	}
	return i, false
}

// branch returns the index of the child that key belongs to.
func (n *treeNode[K, V]) branch(key K) int { return after(n.keys[1:], key) }

// after returns how many of the sorted keys are not larger than key.
func after[K cmp.Ordered](keys []K, key K) int {
	low, high := 0, len(keys)
	for low < high {
		if middle := int(uint(low+high) / 2); keys[middle] <= key {
			low = middle + 1
		} else {
			high = middle
		}
	}
	return low
}

func (t tree[K, V]) get(key K) (V, bool) {
	var zero V
	n := t.root
	if n == nil {
		return zero, false
	}
	for n.children != nil {
		n = n.children[n.branch(key)]
	}
	if i, ok := n.find(key); ok {
		return n.values[i], true
	}
	return zero, false
}

// first returns the smallest key and its value.  The tree must not be empty.
func (t tree[K, V]) first() (K, V) {
	n := t.root
	for n.children != nil {
		n = n.children[0]
	}
	return n.keys[0], n.values[0]
}

// last returns the value of the largest key.  The tree must not be empty.
func (t tree[K, V]) last() V {
	n := t.root
	for n.children != nil {
		n = n.children[len(n.children)-1]
	}
	return n.values[len(n.values)-1]
}

func (t tree[K, V]) put(key K, value V) tree[K, V] {
	t, _ = t.swap(key, value)
	return t
}

// swap is put that also returns the value that key had, or the zero value.
func (t tree[K, V]) swap(key K, value V) (_ tree[K, V], old V) {
	if t.root == nil {
		t.root = &treeNode[K, V]{edit: t.edit}
	}
	t.root = t.root.editable(t.edit)
	old, added := t.root.put(t.edit, key, value)
	if added {
		t.count++
	}
	if len(t.root.keys) > maxKeys {
		t.root = &treeNode[K, V]{
			edit: t.edit, keys: []K{t.root.keys[0]}, children: []*treeNode[K, V]{t.root},
		}
		t.root.split(0, key)
	}
	return t, old
}

// editable returns n if it was made under the same mark, else a copy.
func (n *treeNode[K, V]) editable(edit uint64) *treeNode[K, V] {
	if n.edit == edit && edit != 0 {
		return n
	}
	if n.children != nil {
		// Usually only a child is replaced, so the keys are shared.  They have no spare capacity,
		// which makes insert copy them, and dropChild always does.
		return &treeNode[K, V]{edit: edit, keys: slices.Clip(n.keys), children: slices.Clone(n.children)}
	}
	return &treeNode[K, V]{edit: edit, keys: withRoom(n.keys), values: withRoom(n.values)}
}

// withRoom returns a copy with room for one more element.  It returns nil for nil.
func withRoom[T any](s []T) []T {
	if s == nil {
		return nil
	}
	return append(make([]T, 0, len(s)+1), s...)
}

// insert is like slices.Insert, but grows the capacity less, since there are many small slices.
func insert[T any](s []T, i int, v T) []T {
	if len(s) == cap(s) {
		s = append(make([]T, 0, len(s)+len(s)/4+1), s...)
	}
	return slices.Insert(s, i, v)
}

// put changes n, which must be editable.  It returns the old value, and whether the key is new.
func (n *treeNode[K, V]) put(edit uint64, key K, value V) (old V, added bool) {
	if n.children == nil {
		i, found := n.find(key)
		if found {
			old = n.values[i]
			n.keys[i], n.values[i] = key, value // replace the key too, which may pin the old value's memory
			return old, false
		}
		n.keys, n.values = insert(n.keys, i, key), insert(n.values, i, value)
		return old, true
	}
	i := n.branch(key)
	child := n.children[i].editable(edit)
	n.children[i] = child
	old, added = child.put(edit, key, value)
	if len(child.keys) > maxKeys {
		n.split(i, key)
	}
	return old, added
}

// split moves a part of child i to a new child after it.  If the added key is the child's last,
// higher keys are likely to follow, and the child stays full.
func (n *treeNode[K, V]) split(i int, added K) {
	child := n.children[i]
	at := len(child.keys) / 2
	if added >= child.keys[len(child.keys)-1] {
		at = len(child.keys) - 1
	}
	right := &treeNode[K, V]{edit: child.edit}
	child.keys, right.keys = divide(child.keys, at)
	if child.children == nil {
		child.values, right.values = divide(child.values, at)
	} else {
		child.children, right.children = divide(child.children, at)
	}
	n.keys, n.children = insert(n.keys, i+1, right.keys[0]), insert(n.children, i+1, right)
}

// divide returns s[:at] and s[at:], each in memory of its own size.  But a single last element
// keeps the memory of s, as room for those that are likely to follow it.
func divide[T any](s []T, at int) (left, right []T) {
	left = slices.Clone(s[:at])
	if at < len(s)-1 {
		return left, slices.Clone(s[at:])
	}
	return left, slices.Delete(s, 0, at)
}

// remove returns the same tree if key is not in it.
func (t tree[K, V]) remove(key K) tree[K, V] {
	if _, ok := t.get(key); !ok {
		return t
	}
	if t.count == 1 {
		return tree[K, V]{edit: t.edit}
	}
	t.root = t.root.editable(t.edit)
	t.root.remove(t.edit, key)
	t.count--
	for len(t.root.children) == 1 {
		t.root = t.root.children[0]
	}
	return t
}

// remove changes n, which must be editable and have the key.
func (n *treeNode[K, V]) remove(edit uint64, key K) {
	if n.children == nil {
		i, _ := n.find(key)
		n.keys, n.values = slices.Delete(n.keys, i, i+1), slices.Delete(n.values, i, i+1)
		return
	}
	i := n.branch(key)
	child := n.children[i].editable(edit)
	n.children[i] = child
	child.remove(edit, key)
	switch {
	case len(child.keys) == 0:
		n.dropChild(i)
	case len(child.keys) < minKeys:
		if i+1 == len(n.children) && i > 0 {
			i--
		}
		n.join(edit, i)
	}
}

// join joins child i with the next one, if there is one and both fit into one node.
func (n *treeNode[K, V]) join(edit uint64, i int) {
	if i+1 == len(n.children) || len(n.children[i].keys)+len(n.children[i+1].keys) > maxKeys {
		return
	}
	left, right := n.children[i].editable(edit), n.children[i+1]
	end := len(left.keys)
	left.keys = append(left.keys, right.keys...)
	if left.children != nil {
		left.keys[end] = n.keys[i+1] // right.keys[0] was not a bound, so use the parent's key
	}
	left.values = append(left.values, right.values...)
	left.children = append(left.children, right.children...)
	n.children[i] = left
	n.dropChild(i + 1)
}

// dropChild removes child i of n, which must be editable.
func (n *treeNode[K, V]) dropChild(i int) {
	n.keys, n.children = slices.Concat(n.keys[:i], n.keys[i+1:]), slices.Delete(n.children, i, i+1)
}

// from goes through the keys that are not smaller than key, in order.
func (t tree[K, V]) from(key K) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		if t.root != nil {
			t.root.from(key, yield)
		}
	}
}

func (n *treeNode[K, V]) from(key K, yield func(K, V) bool) bool {
	if n.children == nil {
		i, _ := n.find(key)
		return n.leafFrom(i, yield)
	}
	i := n.branch(key)
	if !n.children[i].from(key, yield) {
		return false
	}
	for _, child := range n.children[i+1:] {
		if !child.all(yield) {
			return false
		}
	}
	return true
}

func (n *treeNode[K, V]) leafFrom(i int, yield func(K, V) bool) bool {
	for ; i < len(n.keys); i++ {
		if !yield(n.keys[i], n.values[i]) {
			return false
		}
	}
	return true
}

func (t tree[K, V]) all() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		if t.root != nil {
			t.root.all(yield)
		}
	}
}

func (n *treeNode[K, V]) all(yield func(K, V) bool) bool {
	for _, child := range n.children {
		if !child.all(yield) {
			return false
		}
	}
	return n.children != nil || n.leafFrom(0, yield)
}

// pair is a key and its value.  A tree can be built from a list of them.
type pair[K cmp.Ordered, V any] struct {
	key   K
	value V
}

// editBuild is the mark of trees that are built before anybody reads them.  Marks of log entries
// are larger.
const editBuild = 1

// treeOf builds a tree from pairs in the order of their keys.
func treeOf[K cmp.Ordered, V any](pairs []pair[K, V]) tree[K, V] {
	var b treeBuilder[K, V]
	for i, p := range pairs {
		b.add(p.key, p.value, uint64(len(pairs)-i))
	}
	return b.tree()
}

// treeBuilder builds a tree from the leaves up.
type treeBuilder[K cmp.Ordered, V any] struct {
	leaves []*treeNode[K, V]
	count  int
}

// add appends a key, which must be larger than all earlier ones. left is the number of remaining
// keys, including this one.
func (b *treeBuilder[K, V]) add(key K, value V, left uint64) {
	if b.count%maxKeys == 0 {
		room := min(left, maxKeys)
		b.leaves = append(b.leaves, &treeNode[K, V]{edit: editBuild, keys: make([]K, 0, room), values: make([]V, 0, room)})
	}
	leaf := b.leaves[len(b.leaves)-1]
	leaf.keys, leaf.values = append(leaf.keys, key), append(leaf.values, value)
	b.count++
}

func (b *treeBuilder[K, V]) tree() tree[K, V] {
	level := b.leaves
	for len(level) > 1 {
		var above []*treeNode[K, V]
		for chunk := range slices.Chunk(level, maxKeys) {
			n := &treeNode[K, V]{edit: editBuild, keys: make([]K, len(chunk)), children: slices.Clone(chunk)}
			for i, child := range chunk {
				n.keys[i] = child.keys[0]
			}
			above = append(above, n)
		}
		level = above
	}
	t := tree[K, V]{count: b.count}
	if len(level) > 0 {
		t.root = level[0]
	}
	return t
}

package fsm

import "iter"

// ChangedTopics yields the names of the topics that differ from those of an earlier view, including
// new and removed ones.  Its cost depends on the number of changes, not of topics.  It may also
// yield unchanged topics: all of them, if a snapshot was restored between the two views.
func (v *View) ChangedTopics(earlier *View) iter.Seq[string] {
	return changedKeys(earlier.topics, v.topics)
}

// ChangedGroups is [View.ChangedTopics] for groups.
func (v *View) ChangedGroups(earlier *View) iter.Seq[string] {
	return changedKeys(earlier.groups, v.groups)
}

// changedKeys goes through the keys whose values differ between two versions of a tree, each once.
func changedKeys[V comparable](old, now tree[string, V]) iter.Seq[string] {
	return func(yield func(string) bool) {
		addedOrChanged := func(key string, value V) bool {
			before, ok := old.get(key)
			return (ok && before == value) || yield(key)
		}
		removed := func(key string, _ V) bool {
			_, ok := now.get(key)
			return ok || yield(key)
		}
		if now.root.unshared(old, addedOrChanged) {
			old.root.unshared(now, removed)
		}
	}
}

// unshared visits the values below n, and skips the subtrees that n shares with another tree.
func (n *treeNode[K, V]) unshared(other tree[K, V], visit func(K, V) bool) bool {
	if n == nil || other.contains(n) {
		return true
	}
	for _, child := range n.children {
		if !child.unshared(other, visit) {
			return false
		}
	}
	for i, value := range n.values {
		if !visit(n.keys[i], value) {
			return false
		}
	}
	return true
}

// contains reports whether n is a node of t.  If so, it is on the path to its own first key.
func (t tree[K, V]) contains(n *treeNode[K, V]) bool {
	leaf := n
	for len(leaf.children) > 0 {
		leaf = leaf.children[0]
	}
	at := t.root
	for at != nil && at != n && len(at.children) > 0 && len(leaf.keys) > 0 {
		at = at.children[at.branch(leaf.keys[0])]
	}
	return at == n
}

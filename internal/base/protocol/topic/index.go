package topic

import (
	"iter"
	"maps"
	"slices"
	"sync"
)

// Index is a set of pairs of a [Pattern] and a value, which is a subscriber. It finds the values
// whose patterns match a topic. The zero value is empty.
//
// Any number of goroutines may call Match and the other methods that only read at the same time.
// While one calls Add, Remove or RemoveValue, no other may use the index.
type Index[T comparable] struct {
	sets        map[string]*valueSet[T] // keyed by Pattern.String
	topics      map[string]*valueSet[T] // exact topics
	wildcards   tokenNode[T]
	expressions []*valueSet[T]
	patternsOf  map[T]map[string]struct{} // each value's keys in sets
	pairs       int
	found       foundCache[T]
}

// valueSet holds the values of one pattern, in insertion order.
type valueSet[T comparable] struct {
	pattern Pattern
	values  []T
}

// Add adds a pair. It returns false if the pair was there.
func (x *Index[T]) Add(p Pattern, v T) bool {
	key := p.String()
	if _, ok := x.patternsOf[v][key]; ok {
		return false
	}
	if x.sets == nil {
		x.sets, x.topics = map[string]*valueSet[T]{}, map[string]*valueSet[T]{}
		x.patternsOf = map[T]map[string]struct{}{}
	}
	if x.patternsOf[v] == nil {
		x.patternsOf[v] = map[string]struct{}{}
	}
	x.patternsOf[v][key] = struct{}{}
	set := x.sets[key]
	if set == nil {
		set = &valueSet[T]{pattern: p}
		x.sets[key] = set
		x.insert(set)
	}
	set.values = append(set.values, v)
	x.pairs++
	x.found.forget(p)
	return true
}

// insert adds a new set to the lookup structure for its kind of pattern.
func (x *Index[T]) insert(set *valueSet[T]) {
	switch p := set.pattern; p.Kind() {
	case Exact:
		x.topics[p.Text()] = set
	case Wildcard:
		x.wildcards.insert(p.Text(), set)
	case Expression:
		x.expressions = append(x.expressions, set)
	}
}

// Remove removes a pair. It returns false if the pair was not there.
func (x *Index[T]) Remove(p Pattern, v T) bool {
	key := p.String()
	if _, ok := x.patternsOf[v][key]; !ok {
		return false
	}
	delete(x.patternsOf[v], key)
	if len(x.patternsOf[v]) == 0 {
		delete(x.patternsOf, v)
	}
	set := x.sets[key]
	i := slices.Index(set.values, v)
	set.values = slices.Delete(set.values, i, i+1)
	x.pairs--
	if len(set.values) == 0 {
		delete(x.sets, key)
		x.drop(set)
	}
	x.found.forget(p)
	return true
}

// drop is the inverse of insert.
func (x *Index[T]) drop(set *valueSet[T]) {
	switch p := set.pattern; p.Kind() {
	case Exact:
		delete(x.topics, p.Text())
	case Wildcard:
		x.wildcards.drop(p.Text())
	case Expression:
		i := slices.Index(x.expressions, set)
		x.expressions = slices.Delete(x.expressions, i, i+1)
	}
}

// RemoveValue removes all pairs with v.
func (x *Index[T]) RemoveValue(v T) {
	for key := range x.patternsOf[v] {
		x.Remove(x.sets[key].pattern, v)
	}
}

// Match calls yield once for each value with a pattern that matches topic, which must be folded with
// [Fold]. The order depends only on the earlier calls of Add and Remove. yield must not change the
// index.
func (x *Index[T]) Match(topic string, yield func(T)) {
	var exact []T
	if set := x.topics[topic]; set != nil {
		exact = set.values
	}
	for _, v := range exact {
		yield(v)
	}
	if len(x.topics) == len(x.sets) {
		return
	}
	more, ok := x.found.load(topic)
	if !ok {
		more = x.search(topic, exact)
		x.found.store(topic, more)
	}
	for _, v := range more {
		yield(v)
	}
}

// search returns the values with a wildcard or an expression that matches, without those in exact.
func (x *Index[T]) search(topic string, exact []T) []T {
	var sets []*valueSet[T]
	x.wildcards.match(topic, IsCluster(topic), &sets)
	for _, set := range x.expressions {
		if set.pattern.Match(topic) {
			sets = append(sets, set)
		}
	}
	if len(sets) == 0 {
		return nil
	}
	if len(sets) == 1 && len(exact) == 0 {
		return sets[0].values // no copy is needed, since Add and Remove invalidate the cache
	}
	seen := make(map[T]struct{}, len(exact)+len(sets[0].values))
	for _, v := range exact {
		seen[v] = struct{}{}
	}
	var found []T
	for _, set := range sets {
		for _, v := range set.values {
			if _, ok := seen[v]; !ok {
				seen[v] = struct{}{}
				found = append(found, v)
			}
		}
	}
	return found
}

// Values returns each value once, in any order.
func (x *Index[T]) Values() iter.Seq[T] { return maps.Keys(x.patternsOf) }

// PatternsOf returns the patterns of v.
func (x *Index[T]) PatternsOf(v T) iter.Seq[Pattern] {
	return func(yield func(Pattern) bool) {
		for key := range x.patternsOf[v] {
			if !yield(x.sets[key].pattern) {
				return
			}
		}
	}
}

// Len returns the number of pairs.
func (x *Index[T]) Len() int { return x.pairs }

// Patterns returns each pattern once, sorted by its String, with the number of its values.
func (x *Index[T]) Patterns() iter.Seq2[Pattern, int] {
	return func(yield func(Pattern, int) bool) {
		for _, key := range slices.Sorted(maps.Keys(x.sets)) {
			if set := x.sets[key]; !yield(set.pattern, len(set.values)) {
				return
			}
		}
	}
}

// tokenNode is a node of the trie of wildcard patterns, whose edges are tokens.
type tokenNode[T comparable] struct {
	next map[string]*tokenNode[T] // children, keyed by token or anyToken
	end  *valueSet[T]             // values of the pattern that ends here
	rest *valueSet[T]             // values of the pattern that continues with restTokens
}

func (n *tokenNode[T]) insert(pattern string, set *valueSet[T]) {
	token, behind, more := cutToken(pattern)
	if token == restTokens {
		n.rest = set
		return
	}
	child := n.next[token]
	if child == nil {
		if n.next == nil {
			n.next = map[string]*tokenNode[T]{}
		}
		child = new(tokenNode[T])
		n.next[token] = child
	}
	if !more {
		child.end = set
		return
	}
	child.insert(behind, set)
}

// drop removes a pattern, which must be in the trie, and prunes the nodes that become empty.
func (n *tokenNode[T]) drop(pattern string) {
	token, behind, more := cutToken(pattern)
	if token == restTokens {
		n.rest = nil
		return
	}
	child := n.next[token]
	if more {
		child.drop(behind)
	} else {
		child.end = nil
	}
	if len(child.next) == 0 && child.end == nil && child.rest == nil {
		delete(n.next, token)
	}
}

// match appends the sets whose patterns match topic. If written is set, the first token must match
// literally, and not by a wildcard.
func (n *tokenNode[T]) match(topic string, written bool, sets *[]*valueSet[T]) {
	if n.rest != nil && !written {
		*sets = append(*sets, n.rest)
	}
	token, behind, more := cutToken(topic)
	if child := n.next[token]; child != nil {
		child.matchBehind(behind, more, sets)
	}
	if child := n.next[anyToken]; child != nil && !written {
		child.matchBehind(behind, more, sets)
	}
}

func (n *tokenNode[T]) matchBehind(topic string, more bool, sets *[]*valueSet[T]) {
	switch {
	case more:
		n.match(topic, false, sets)
	case n.end != nil:
		*sets = append(*sets, n.end)
	}
}

// foundCache caches the results of search for recent topics, so that expressions are not matched
// and values not deduplicated again. It is safe for concurrent use. The zero value is empty.
type foundCache[T comparable] struct {
	mu            sync.Mutex
	recent, older map[string][]T // two generations; recent becomes older when it is full
	values        int            // number of values in recent
}

// The bounds of each half of a foundCache.
const (
	maxCachedTopics = 1024
	maxCachedValues = 1 << 16
)

func (c *foundCache[T]) load(topic string) ([]T, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if values, ok := c.recent[topic]; ok {
		return values, true
	}
	values, ok := c.older[topic]
	if ok {
		delete(c.older, topic)
		c.storeLocked(topic, values)
	}
	return values, ok
}

func (c *foundCache[T]) store(topic string, values []T) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.storeLocked(topic, values)
}

func (c *foundCache[T]) storeLocked(topic string, values []T) {
	if _, ok := c.recent[topic]; ok || len(values) > maxCachedValues {
		return
	}
	if len(c.recent) >= maxCachedTopics || c.values+len(values) > maxCachedValues {
		c.recent, c.older, c.values = c.older, c.recent, 0
		clear(c.recent)
	}
	if c.recent == nil {
		c.recent = make(map[string][]T)
	}
	c.recent[topic] = values
	c.values += len(values)
}

// forget invalidates the results that depend on p: a single topic if p is exact, and otherwise all.
func (c *foundCache[T]) forget(p Pattern) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.Kind() == Exact {
		c.values -= len(c.recent[p.Text()])
		delete(c.recent, p.Text())
		delete(c.older, p.Text())
		return
	}
	clear(c.recent)
	clear(c.older)
	c.values = 0
}

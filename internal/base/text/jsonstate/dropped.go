package jsonstate

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// Dropped returns the stored values that a program's own code drops, or nil unless both snapshots are JSON.  saved is
// what an object of type t has restored, and got is its snapshot afterwards.  reload restores a snapshot and takes
// another.
//
// A value that got lacks may have been moved or converted.  So it counts as dropped only if the result of reload is
// the same without it.  If that result varies by itself, the value counts only if got has gained nothing in its place.
// The order of arrays does not matter, since it may be that of a map.
func Dropped(t reflect.Type, saved, got []byte, reload func([]byte) ([]byte, error)) []Loss {
	var found losses
	found.addDropped(nil, t, saved, got, reload)
	return found.sorted()
}

func (ls *losses) addDropped(prefix []string, t reflect.Type, saved, got []byte, reload func([]byte) ([]byte, error)) {
	savedTree, isJSON := parseTree(saved)
	gotTree, isAlsoJSON := parseTree(got)
	if !isJSON || !isAlsoJSON {
		return
	}
	givesGot := func(snapshot []byte) bool {
		again, err := reload(snapshot)
		tree, ok := parseTree(again)
		return err == nil && ok && canonical(tree) == canonical(gotTree)
	}
	root := position{savedType(t, gotTree), prefix}
	missing := map[string][]string{}
	root.prune(savedTree, gotTree, func(keys []string) bool {
		missing[pathOf(keys)] = keys
		return false
	})
	if len(missing) == 0 {
		return
	}
	isStable := givesGot(saved) // Otherwise a difference says nothing.
	if !isStable && root.hasGained(savedTree, gotTree) {
		return
	}
	for path, keys := range missing {
		pruned, _ := root.prune(savedTree, gotTree, func(keys []string) bool { return pathOf(keys) == path })
		without, _ := json.Marshal(pruned)
		if !isStable || givesGot(without) {
			ls.add(keys, "this build does not restore it")
		}
	}
}

func parseTree(text []byte) (tree any, ok bool) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	ok = json.Valid(text) && decoder.Decode(&tree) == nil
	return tree, ok
}

// canonical returns a text that is equal for trees that differ only in the order of their arrays.
func canonical(tree any) string {
	var parts []string
	switch tree := tree.(type) {
	case map[string]any:
		for key, value := range tree {
			parts = append(parts, strconv.Quote(key)+":"+canonical(value))
		}
	case []any:
		for _, value := range tree {
			parts = append(parts, canonical(value))
		}
	case string:
		return strconv.Quote(tree)
	default:
		return fmt.Sprint(tree)
	}
	slices.Sort(parts)
	return "(" + strings.Join(parts, ",") + ")"
}

// arrays is the union of some arrays.
type arrays struct {
	element any // the union of all elements
	length  int // that of the longest
}

// union returns a tree with a value wherever a or b has one that is not zero.  It may change a, but never b.
func union(a, b any) any {
	switch b := b.(type) {
	case map[string]any:
		merged, ok := a.(map[string]any)
		if !ok {
			merged = map[string]any{}
		}
		for key, value := range b {
			merged[key] = union(merged[key], value)
		}
		return merged
	case []any:
		merged, _ := a.(arrays)
		for _, value := range b {
			merged.element = union(merged.element, value)
		}
		merged.length = max(merged.length, len(b))
		return merged
	}
	if isZeroTree(a) {
		return b
	}
	return a
}

// position is a place in a snapshot.  Its type tells the keys of fields from those of maps, which are data.
type position struct {
	t    reflect.Type // nil if it is unknown
	keys []string
}

// hasGained reports whether got has a value where saved has none.
func (p position) hasGained(saved, got any) (has bool) {
	p.prune(got, saved, func([]string) bool {
		has = true
		return false
	})
	return has
}

// prune calls remove for each value in saved that is missing or zero in got.  It returns a copy of saved without those
// for which remove has returned true, and reports whether saved itself is one of them.
func (p position) prune(saved, got any, remove func(keys []string) bool) (pruned any, isRemoved bool) {
	for p.t != nil && p.t.Kind() == reflect.Pointer {
		p.t = p.t.Elem()
	}
	if isZeroTree(saved) {
		return saved, false
	}
	switch saved := saved.(type) {
	case map[string]any:
		if got, ok := got.(map[string]any); ok {
			return p.pruneObject(saved, got, remove), false
		}
	case []any:
		switch got.(type) {
		case []any, arrays:
			return p.pruneArray(saved, got, remove), false
		}
	}
	if isZeroTree(got) && remove(p.keys) {
		return nil, true
	}
	return saved, false
}

func (p position) pruneObject(saved, got map[string]any, remove func([]string) bool) map[string]any {
	isStruct := hasFieldOf(p.t, got)
	kept := make(map[string]any, len(saved))
	for key, value := range saved {
		inner := p.element()
		if isStruct {
			inner = position{typeOfField(p.t, key), append(slices.Clip(p.keys), key)}
		}
		other, isPresent := got[key]
		isLostEntry := !isPresent && p.t != nil && p.t.Kind() == reflect.Map // The key is data, whatever its value is.
		if isLostEntry && remove(p.keys) {
			continue
		}
		if value, isRemoved := inner.prune(value, other, remove); !isRemoved {
			kept[key] = value
		}
	}
	return kept
}

// pruneArray cannot tell which element has become which.  So it compares each one that has changed with all of got.
func (p position) pruneArray(saved []any, got any, remove func([]string) bool) []any {
	all, isUnion := got.(arrays)
	unchanged := map[string]int{}
	if !isUnion {
		all = union(nil, got).(arrays)
		for _, value := range got.([]any) {
			unchanged[canonical(value)]++
		}
	}
	kept, surplus := make([]any, 0, len(saved)), len(saved)-all.length
	for _, value := range slices.Backward(saved) {
		if text := canonical(value); unchanged[text] > 0 {
			unchanged[text]--
		} else if surplus--; surplus < 0 {
			value, _ = p.element().prune(value, all.element, remove)
		} else if remove(p.keys) {
			continue
		}
		kept = append(kept, value)
	}
	slices.Reverse(kept)
	return kept
}

// element returns the position of the elements of a map, slice or array.
func (p position) element() position {
	if p.t != nil && slices.Contains([]reflect.Kind{reflect.Map, reflect.Slice, reflect.Array}, p.t.Kind()) {
		return position{p.t.Elem(), p.keys}
	}
	return position{nil, p.keys}
}

// savedType guesses the type whose JSON a snapshot is: that of the object, or else that of its only field.
func savedType(t reflect.Type, snapshot any) reflect.Type {
	t = value{t, true}.indirect().Type
	object, _ := snapshot.(map[string]any)
	if t.Kind() != reflect.Struct || hasFieldOf(t, object) {
		return t
	}
	if fields := fieldsOf(t); len(fields) == 1 {
		return fields[0].value.Type
	}
	return nil
}

// hasFieldOf reports whether t is a struct, and a key of object names one of its fields.
func hasFieldOf(t reflect.Type, object map[string]any) bool {
	if t == nil || t.Kind() != reflect.Struct {
		return false
	}
	for key := range object {
		if typeOfField(t, key) != nil {
			return true
		}
	}
	return false
}

// typeOfField returns the type of the field that a program would save under a key, or nil.  The field may be unexported.
func typeOfField(t reflect.Type, key string) reflect.Type {
	for _, f := range fieldsOf(t) {
		if f.key != "" && f.key == key || strings.EqualFold(f.name, strings.ReplaceAll(key, "_", "")) {
			return f.value.Type
		}
	}
	return nil
}

// isZeroTree is like isZero for what parseTree returns.
func isZeroTree(tree any) bool {
	switch tree := tree.(type) {
	case map[string]any:
		return len(tree) == 0
	case []any:
		return len(tree) == 0
	case arrays:
		return tree.length == 0
	case json.Number:
		return isZeroNumber(string(tree))
	}
	return tree == nil || tree == false || tree == "" || tree == zeroTime
}

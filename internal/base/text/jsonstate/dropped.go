package jsonstate

import (
	"bytes"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
)

// Dropped returns the stored values that a program's own code drops, or nil unless both snapshots are JSON.  saved is
// what an object of type t has restored, and got is its snapshot afterwards.  reload restores a snapshot and takes
// another.
//
// A value that got lacks may have been moved or converted.  So it counts as dropped only if the result of reload is
// the same without it.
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
		return err == nil && ok && reflect.DeepEqual(tree, gotTree)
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

// position is a place in a snapshot.  Its type tells the keys of fields from those of maps, which are data.
type position struct {
	t    reflect.Type // nil if it is unknown
	keys []string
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
		if got, ok := got.([]any); ok {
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

func (p position) pruneArray(saved, got []any, remove func([]string) bool) []any {
	kept := make([]any, 0, len(saved))
	for i, value := range saved {
		if i < len(got) {
			value, _ = p.element().prune(value, got[i], remove)
		} else if remove(p.keys) {
			continue
		}
		kept = append(kept, value)
	}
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
	case json.Number:
		return isZeroNumber(string(tree))
	}
	return tree == nil || tree == false || tree == "" || tree == zeroTime
}

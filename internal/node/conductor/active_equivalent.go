package conductor

import (
	"fmt"
	"math"
	"reflect"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// equivalent reports whether two replies mean the same.  It ignores tracebacks and the order of
// sets and dicts.
func equivalent(a, b *pipeline.Reply) bool {
	if a.Same(b) {
		return true
	}
	x, raisedX := a.Value()
	y, raisedY := b.Value()
	if raisedX == nil && raisedY == nil {
		return equal(x, y)
	}
	e, ok1 := raisedX.(*python.Exception)
	f, ok2 := raisedY.(*python.Exception)
	return ok1 && ok2 && e.Class == f.Class && equal(e.Args, f.Args)
}

func equal(a, b any) bool {
	switch a := a.(type) {
	case float64:
		b, ok := b.(float64)
		return ok && (a == b || (math.IsNaN(a) && math.IsNaN(b)))
	case []any:
		b, ok := b.([]any)
		return ok && equalLists(a, b)
	case python.Tuple:
		b, ok := b.(python.Tuple)
		return ok && equalLists(a, b)
	case python.Set:
		b, ok := b.(python.Set)
		return ok && equalSets(a, b)
	case python.FrozenSet:
		b, ok := b.(python.FrozenSet)
		return ok && equalSets(a, b)
	case python.Dict:
		b, ok := b.(python.Dict)
		if !ok {
			return false
		}
		return equalSets(pairs(a), pairs(b))
	}
	return reflect.DeepEqual(a, b)
}

func equalLists(a, b []any) bool {
	if len(a) != len(b) {
		return false
	}
	for i := range a {
		if !equal(a[i], b[i]) {
			return false
		}
	}
	return true
}

func pairs(d python.Dict) []any {
	list := make([]any, len(d))
	for i, p := range d {
		list[i] = python.Tuple{p.Key, p.Value}
	}
	return list
}

// equalSets compares two lists regardless of their order.
func equalSets(a, b []any) bool {
	if len(a) != len(b) {
		return false
	}
	byText := make(map[string][]any)
	for _, v := range b {
		byText[key(v)] = append(byText[key(v)], v)
	}
	for _, v := range a {
		candidates := byText[key(v)]
		found := false
		for i, c := range candidates {
			if equal(v, c) {
				byText[key(v)] = append(candidates[:i:i], candidates[i+1:]...)
				found = true
				break
			}
		}
		if !found {
			return false
		}
	}
	return true
}

// key returns a hash key that is the same for equal members of a set.
func key(v any) string {
	if t, ok := v.(python.Tuple); ok && len(t) > 0 {
		v = t[0] // the key of a dict's item
	}
	switch v.(type) {
	case python.Tuple, python.FrozenSet:
		return ""
	}
	return fmt.Sprintf("%T%v", v, v)
}

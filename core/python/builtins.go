package python

import (
	"math/big"
	"strings"
)

// These functions apply Python's built-ins to decoded values.  They are for Go servers that replace
// a Python one, and must raise the same exceptions.

// Truth is Python's bool(v).  Values of other types than Python's own are true.
func Truth(v any) bool {
	switch v := v.(type) {
	case nil:
		return false
	case bool:
		return v
	case int64:
		return v != 0
	case int:
		return v != 0
	case float64:
		return v != 0
	case complex128:
		return v != 0
	case *big.Int:
		return v.Sign() != 0
	case string:
		return v != ""
	case []byte:
		return len(v) > 0
	case map[string]any:
		return len(v) > 0
	case Dict:
		return len(v) > 0
	}
	items, ok := Sequence(v)
	return !ok || len(items) > 0
}

// ClassName is Python's type(v).__name__, as it stands in the texts of exceptions.  Unlike
// [TypeName] it leaves out the module.
func ClassName(v any) string {
	if v == nil {
		return "NoneType"
	}
	name := TypeName(v)
	return name[strings.LastIndexByte(name, '.')+1:]
}

// CheckHashable returns the [TypeError] that Python's hash(v) raises for a list, a set or a dict,
// and nil for other values.  It does not look into tuples.
func CheckHashable(v any) error {
	switch v.(type) {
	case []any, Set, map[string]any, Dict:
		return TypeError.New("unhashable type: '%s'", ClassName(v))
	}
	return nil
}

// Members returns the items that Python's set(v) would take, with duplicates: the items of a
// collection, the keys of a dict, or the numbers in bytes.  The slice may be v itself.  The error
// is a [TypeError] if an item is not hashable, or if v is anything else, a str included.
func Members(v any) ([]any, error) {
	items, ok := Sequence(v)
	switch v := v.(type) {
	case Set, FrozenSet:
		return items, nil
	case []byte:
		for _, b := range v {
			items = append(items, int64(b))
		}
	case map[string]any:
		for key := range v {
			items = append(items, key)
		}
	case Dict:
		for _, pair := range v {
			items = append(items, pair.Key)
		}
	default:
		if !ok {
			return nil, TypeError.New("'%s' object is not iterable", ClassName(v))
		}
	}
	for _, item := range items {
		if err := CheckHashable(item); err != nil {
			return nil, err
		}
	}
	return items, nil
}

package python

import (
	"fmt"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/internal/limits"
)

// This file builds values from what the parsers have read.  That is all that the formats' parsers
// have in common.

// newContainer returns the list, tuple or set of items.
func newContainer(c container, items []any) (any, error) {
	switch c {
	case aList:
		return items, nil
	case aTuple:
		return Tuple(items), nil
	}
	for _, v := range items {
		if err := checkHashable(v); err != nil {
			return nil, err
		}
	}
	if c == aSet {
		return Set(items), nil
	}
	return FrozenSet(items), nil
}

// dictStack collects the items of dicts while they are read.  Nested dicts share it, and each pops
// its own items.
type dictStack []dictItem

type dictItem struct {
	name  string // the key if it is text
	key   any    // the key otherwise
	named bool
	value any
}

func (s *dictStack) pushNamed(name string, v any) {
	*s = append(*s, dictItem{name: name, named: true, value: v})
}

func (s *dictStack) push(key, v any) {
	if name, ok := key.(string); ok {
		s.pushNamed(name, v)
		return
	}
	*s = append(*s, dictItem{key: key, value: v})
}

// take pops the items from start on, and returns their dict, or the object that it stands for.  If
// ordered, a dict that is no object is always a Dict.
func (s *dictStack) take(start int, ordered bool) (any, error) {
	items := (*s)[start:]
	defer func() {
		clear(items) // lets the garbage collector free the values
		*s = (*s)[:start]
	}()
	for i := range items {
		if !items[i].named {
			return takeDict(items), nil
		}
	}
	if ordered && !slices.ContainsFunc(items, func(it dictItem) bool { return it.name == classKey }) {
		return takeDict(items), nil
	}
	m := make(map[string]any, len(items))
	for i := range items {
		if ordered {
			items[i].value = Unordered(items[i].value)
		}
		m[items[i].name] = items[i].value
	}
	return classValue(m)
}

func takeDict(items []dictItem) Dict {
	d := make(Dict, len(items))
	for i, it := range items {
		d[i] = Pair{it.key, it.value}
		if it.named {
			d[i].Key = it.name
		}
	}
	return d
}

// requestOf makes a request from the 4-tuple v, unless err is set.
func requestOf(format string, v any, err error) (Request, error) {
	if err != nil {
		return Request{}, err
	}
	parts, ok := v.(Tuple)
	if !ok || len(parts) != 4 {
		return Request{}, fmt.Errorf("core: %s: %w", format, limits.ErrNoRequest)
	}
	return newRequest(format, parts[0], parts[1], parts[2], parts[3])
}

// newRequest makes a request of its four parts.
func newRequest(format string, object, method, args, kwargs any) (r Request, err error) {
	r.Object, err = requestText(object, "object id")
	if err == nil {
		r.Method, err = requestText(method, "method")
	}
	if err == nil {
		r.Args, err = requestArgs(args)
	}
	if err == nil {
		r.Kwargs, err = requestKwargs(kwargs)
	}
	if err != nil {
		return Request{}, fmt.Errorf("core: %s: %w", format, err)
	}
	return r, nil
}

func requestText(v any, what string) (string, error) {
	s, ok := v.(string)
	if !ok {
		return "", fmt.Errorf("%s is %s, want str", what, TypeName(v))
	}
	return s, nil
}

func requestArgs(v any) ([]any, error) {
	switch v := v.(type) {
	case []any:
		return v, nil
	case Tuple:
		return v, nil
	}
	return nil, fmt.Errorf("arguments are %s, want tuple or list", TypeName(v))
}

func requestKwargs(v any) (map[string]any, error) {
	switch v := v.(type) {
	case nil:
		return nil, nil
	case map[string]any:
		return v, nil
	case Dict: // the message was read with Options.Ordered
		if m, ok := TextItems(v); ok {
			return m, nil
		}
	}
	return nil, fmt.Errorf("keyword arguments are %s, want dict with str keys", TypeName(v))
}

// Package methods is what a client knows of the methods of an object that it is connected to, and
// how a call names an attribute.
package methods

import (
	"slices"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/core/internal/msgpack"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Method is one of them.
type Method struct {
	Name     string
	Oneway   bool
	Kept     bool   // the server keeps the answers, or would if it had room
	ReadOnly bool   // by its contract
	Number   int    // in packed messages
	Target   []byte // the start of its requests in msgpack, see [msgpack.AppendTarget]
}

// Table finds methods by their names. The zero value has none.
type Table struct {
	byName map[string]*Method
	recent [16]atomic.Pointer[Method] // some of them, by place; what is there stays
}

// Set makes these the methods of an object. Both lists are sorted.
func (t *Table) Set(object string, names, oneway []string) {
	t.byName = make(map[string]*Method, len(names))
	methods := make([]Method, len(names))
	for i, name := range names {
		_, isOneway := slices.BinarySearch(oneway, name)
		methods[i] = Method{Name: name, Oneway: isOneway, Number: i, Target: msgpack.AppendTarget(nil, object, name)}
		t.byName[name] = &methods[i]
	}
}

// place returns where recent has a method, if it does.
func place(name string) uint {
	n := uint(len(name))
	if n > 0 {
		n += uint(name[n-1])
	}
	return n % uint(len(Table{}.recent))
}

// Named returns what Find does, and leaves the cache of recent methods alone.
func (t *Table) Named(name string) *Method { return t.byName[name] }

// Find returns what is known of a method; nil if there is none. Mostly that takes no search in a
// map.
func (t *Table) Find(name string) *Method {
	place := &t.recent[place(name)]
	known := place.Load()
	if known != nil && known.Name == name {
		return known
	}
	found := t.byName[name]
	if known == nil && found != nil {
		place.CompareAndSwap(nil, found)
	}
	return found
}

// AttributeName returns the first of at least n arguments of __getattr__ or __setattr__.
func AttributeName(args []any, n int) (string, error) {
	if len(args) < n {
		return "", python.ExceptionClass("builtins.IndexError").New("tuple index out of range")
	}
	name, ok := args[0].(string)
	if !ok {
		return "", python.TypeError.New("attribute name must be string, not '%s'", python.TypeName(args[0]))
	}
	return name, nil
}

package core

import (
	"slices"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/core/internal/msgpack"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// remoteMethod is one of them.
type remoteMethod struct {
	name     string
	oneway   bool
	cached   bool   // the server keeps the answers, or would if it had room
	readOnly bool   // by its contract
	number   int    // in packed messages
	prefix   []byte // the start of its requests in msgpack, see [msgpack.AppendTarget]
}

// methodTable finds methods by their names. The zero value has none.
type methodTable struct {
	byName map[string]*remoteMethod
	recent [16]atomic.Pointer[remoteMethod] // some of them, by place; what is there stays
}

// set makes these the methods of an object. Both lists are sorted.
func (t *methodTable) set(object string, names, oneway []string) {
	t.byName = make(map[string]*remoteMethod, len(names))
	methods := make([]remoteMethod, len(names))
	for i, name := range names {
		_, isOneway := slices.BinarySearch(oneway, name)
		methods[i] = remoteMethod{name: name, oneway: isOneway, number: i, prefix: msgpack.AppendTarget(nil, object, name)}
		t.byName[name] = &methods[i]
	}
}

// recentIndex returns where recent has a method, if it does.
func recentIndex(name string) uint {
	n := uint(len(name))
	if n > 0 {
		n += uint(name[n-1])
	}
	return n % uint(len(methodTable{}.recent))
}

// named returns what Find does, and leaves the cache of recent methods alone.
func (t *methodTable) named(name string) *remoteMethod { return t.byName[name] }

// find returns what is known of a method; nil if there is none. Mostly that takes no search in a
// map.
func (t *methodTable) find(name string) *remoteMethod {
	place := &t.recent[recentIndex(name)]
	known := place.Load()
	if known != nil && known.name == name {
		return known
	}
	found := t.byName[name]
	if known == nil && found != nil {
		place.CompareAndSwap(nil, found)
	}
	return found
}

// attributeName returns the first of at least n arguments of __getattr__ or __setattr__.
func attributeName(args []any, n int) (string, error) {
	if len(args) < n {
		return "", python.ExceptionClass("builtins.IndexError").New("tuple index out of range")
	}
	name, ok := args[0].(string)
	if !ok {
		return "", python.TypeError.New("attribute name must be string, not '%s'", python.TypeName(args[0]))
	}
	return name, nil
}

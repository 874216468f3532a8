package core

import (
	"slices"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/core/internal/msgpack"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// remoteMethod is what a client knows of one method of a remote object.
type remoteMethod struct {
	name     string
	oneway   bool
	cached   bool   // the server caches its replies, or would if it had room
	readOnly bool   // its contract is ReadOnly
	number   int    // index in packed messages
	prefix   []byte // the start of its requests in msgpack, see [msgpack.AppendTarget]
}

// methodTable finds methods by their names. The zero value has none.
type methodTable struct {
	byName map[string]*remoteMethod
	recent [16]atomic.Pointer[remoteMethod] // cache by recentIndex; an entry is never replaced
}

// set fills the table.  Both lists must be sorted.
func (t *methodTable) set(object string, names, oneway []string) {
	t.byName = make(map[string]*remoteMethod, len(names))
	methods := make([]remoteMethod, len(names))
	for i, name := range names {
		_, isOneway := slices.BinarySearch(oneway, name)
		methods[i] = remoteMethod{name: name, oneway: isOneway, number: i, prefix: msgpack.AppendTarget(nil, object, name)}
		t.byName[name] = &methods[i]
	}
}

// recentIndex hashes a name to an index of methodTable.recent.
func recentIndex(name string) uint {
	n := uint(len(name))
	if n > 0 {
		n += uint(name[n-1])
	}
	return n % uint(len(methodTable{}.recent))
}

// named is find without the cache.
func (t *methodTable) named(name string) *remoteMethod { return t.byName[name] }

// find returns the method with that name, or nil.  It usually avoids the map lookup.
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

// attributeName returns args[0], the name in a call of __getattr__ or __setattr__.  It fails if
// there are fewer than n arguments.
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

package core

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"
)

// instance is a reference-counted value that a factory has made.
type instance struct {
	object *object
	value  any
	users  atomic.Int64 // calls, streams and caches that hold it; closed at zero
}

// newInstance returns an instance with one reference.
func newInstance(value any, known *object) *instance {
	return (&instance{object: known, value: value}).use()
}

func (i *instance) use() *instance {
	i.users.Add(1)
	return i
}

// release drops a reference, and disposes of the value after the last one.
func (i *instance) release(dispose func(value any)) {
	if i.users.Add(-1) == 0 {
		dispose(i.value)
	}
}

// errCacheClosed is the error of an [instanceCache] that was closed.
var errCacheClosed = errors.New("ended")

// instanceCache holds one instance for each factory.
type instanceCache struct {
	making sync.Mutex // held while an instance is made

	// mu guards what follows.  It is not held while a factory runs, because a factory may close the
	// cache.
	mu        sync.Mutex
	ended     bool
	instances map[*object]*instance
}

// get returns the factory's instance, and makes one if there is none.  The caller releases it.  If
// the cache is closed while the instance is being made, get returns both the instance and
// errCacheClosed.
func (k *instanceCache) get(factory *object, produce func() (*instance, error)) (*instance, error) {
	k.making.Lock()
	defer k.making.Unlock()
	if i, err := k.cached(factory); i != nil || err != nil {
		return i, err
	}
	i, err := produce()
	if err != nil {
		return nil, err
	}
	return i, k.add(factory, i)
}

// cached returns the instance if there is one.
func (k *instanceCache) cached(factory *object) (*instance, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.ended {
		return nil, errCacheClosed
	}
	if i := k.instances[factory]; i != nil {
		return i.use(), nil
	}
	return nil, nil
}

func (k *instanceCache) add(factory *object, i *instance) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.ended {
		return errCacheClosed
	}
	if k.instances == nil {
		k.instances = make(map[*object]*instance)
	}
	k.instances[factory] = i.use()
	return nil
}

// close drops the cache's references.  An instance that is in use is closed when its calls end.
func (k *instanceCache) close(dispose func(value any)) {
	k.mu.Lock()
	kept := k.instances
	k.instances, k.ended = nil, true
	k.mu.Unlock()
	for _, i := range kept {
		i.release(dispose)
	}
}

// closerSet holds the resources to close at the end of a connection.
type closerSet struct {
	mu    sync.Mutex // guards what follows
	ended bool
	all   map[io.Closer]struct{}
}

// add adds c, which must be comparable.  It returns false after close.
func (t *closerSet) add(c io.Closer) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ended {
		return false
	}
	if t.all == nil {
		t.all = make(map[io.Closer]struct{})
	}
	t.all[c] = struct{}{}
	return true
}

// remove takes c out.
func (t *closerSet) remove(c io.Closer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.all, c)
}

// close passes every resource to dispose.
func (t *closerSet) close(dispose func(value any)) {
	t.mu.Lock()
	all := t.all
	t.all, t.ended = nil, true
	t.mu.Unlock()
	for c := range all {
		dispose(c)
	}
}

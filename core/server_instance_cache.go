package core

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"
)

// instance is a value that a factory has made, and what the daemon knows about it.
type instance struct {
	object *object
	value  any
	users  atomic.Int64 // calls and streams that it serves, and whoever keeps it; it is closed when there are none
}

// newInstance returns an instance that serves a call.  Release has to follow.
func newInstance(value any, known *object) *instance {
	return (&instance{object: known, value: value}).use()
}

func (i *instance) use() *instance {
	i.users.Add(1)
	return i
}

// release is called when the instance has served.  It closes the value if nobody uses it any more.
func (i *instance) release(dispose func(value any)) {
	if i.users.Add(-1) == 0 {
		dispose(i.value)
	}
}

// errCacheClosed is the error of a [Keeper] that has ended.
var errCacheClosed = errors.New("ended")

// instanceCache keeps one instance for each factory, which stands for it as K.
type instanceCache struct {
	making sync.Mutex // held while an instance is made

	mu        sync.Mutex // guards what follows; a factory may end the keeper
	ended     bool
	instances map[*object]*instance
}

// get returns the instance of a factory, which it makes if there is none.  Release has to follow.
// If the keeper ends while the instance is made, Get returns both it and [ErrEnded].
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

// close gives the instances up.  Those that still serve are closed when they have.
func (k *instanceCache) close(dispose func(value any)) {
	k.mu.Lock()
	kept := k.instances
	k.instances, k.ended = nil, true
	k.mu.Unlock()
	for _, i := range kept {
		i.release(dispose)
	}
}

// closerSet are what is to be closed at the end of a connection.
type closerSet struct {
	mu    sync.Mutex // guards what follows
	ended bool
	all   map[io.Closer]struct{}
}

// add adds c, which has to be comparable.  It returns false after the end.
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

// close gives all of them to dispose.
func (t *closerSet) close(dispose func(value any)) {
	t.mu.Lock()
	all := t.all
	t.all, t.ended = nil, true
	t.mu.Unlock()
	for c := range all {
		dispose(c)
	}
}

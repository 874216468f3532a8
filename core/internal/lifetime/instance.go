package lifetime

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"
)

// Instance is a value that a factory has made, and what the daemon knows about it.
type Instance[T any] struct {
	Known T
	value any
	users atomic.Int64 // calls and streams that it serves, and whoever keeps it; it is closed when there are none
}

// New returns an instance that serves a call.  Release has to follow.
func New[T any](value any, known T) *Instance[T] {
	return (&Instance[T]{Known: known, value: value}).use()
}

func (i *Instance[T]) use() *Instance[T] {
	i.users.Add(1)
	return i
}

// Release is called when the instance has served.  It closes the value if nobody uses it any more.
func (i *Instance[T]) Release(dispose func(value any)) {
	if i.users.Add(-1) == 0 {
		dispose(i.value)
	}
}

// ErrEnded is the error of a [Keeper] that has ended.
var ErrEnded = errors.New("ended")

// Keeper keeps one instance for each factory, which stands for it as K.
type Keeper[K comparable, T any] struct {
	making sync.Mutex // held while an instance is made

	mu        sync.Mutex // guards what follows; a factory may end the keeper
	ended     bool
	instances map[K]*Instance[T]
}

// Get returns the instance of a factory, which it makes if there is none.  Release has to follow.
// If the keeper ends while the instance is made, Get returns both it and [ErrEnded].
func (k *Keeper[K, T]) Get(factory K, produce func() (*Instance[T], error)) (*Instance[T], error) {
	k.making.Lock()
	defer k.making.Unlock()
	if i, err := k.kept(factory); i != nil || err != nil {
		return i, err
	}
	i, err := produce()
	if err != nil {
		return nil, err
	}
	return i, k.keep(factory, i)
}

// kept returns the instance if there is one.
func (k *Keeper[K, T]) kept(factory K) (*Instance[T], error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.ended {
		return nil, ErrEnded
	}
	if i := k.instances[factory]; i != nil {
		return i.use(), nil
	}
	return nil, nil
}

func (k *Keeper[K, T]) keep(factory K, i *Instance[T]) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.ended {
		return ErrEnded
	}
	if k.instances == nil {
		k.instances = make(map[K]*Instance[T])
	}
	k.instances[factory] = i.use()
	return nil
}

// End gives the instances up.  Those that still serve are closed when they have.
func (k *Keeper[K, T]) End(dispose func(value any)) {
	k.mu.Lock()
	kept := k.instances
	k.instances, k.ended = nil, true
	k.mu.Unlock()
	for _, i := range kept {
		i.Release(dispose)
	}
}

// Closers are what is to be closed at the end of a connection.
type Closers struct {
	mu    sync.Mutex // guards what follows
	ended bool
	all   map[io.Closer]struct{}
}

// Add adds c, which has to be comparable.  It returns false after the end.
func (t *Closers) Add(c io.Closer) bool {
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

// Remove takes c out.
func (t *Closers) Remove(c io.Closer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.all, c)
}

// End gives all of them to dispose.
func (t *Closers) End(dispose func(value any)) {
	t.mu.Lock()
	all := t.all
	t.all, t.ended = nil, true
	t.mu.Unlock()
	for c := range all {
		dispose(c)
	}
}

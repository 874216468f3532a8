package expose

import (
	"context"
	"errors"
	"fmt"
	"reflect"
)

// InstanceMode is the lifetime of the objects that a [Factory] makes (Pyro5 docs, "Controlling
// Instance modes and Instance creation").
type InstanceMode uint8

// The modes of instances.
const (
	// InstanceSession is one object per connection, made at its first call.  A Python proxy has one
	// connection, and so does a multiplexing proxy of this project.  With core.ProxyOptions.Plain, a
	// proxy may have several.
	InstanceSession InstanceMode = iota
	// InstanceSingle is one object, made for the first call.
	InstanceSingle
	// InstancePerCall is an object for each call, or batch of calls.
	InstancePerCall
)

// Factory is registered in place of an object, and makes objects on demand.  An object that is an
// io.Closer is closed at the end of its lifetime: a session's when the connection ends, the single
// one when it is unregistered or the daemon stops, and in any case only after its calls and streams
// have ended.
type Factory struct {
	// Like is a prototype of what New makes, from which the members are taken.  None of them is
	// called.  For a [Servant] that wraps an implementation, such as a generated one, the
	// implementation may be nil.
	Like any
	Mode InstanceMode
	// New makes an object.  It gets the context of the call that needs the object.  An error fails
	// that call, and the next call tries again.
	New func(ctx context.Context) (any, error)
}

// like returns an object of the kind that f makes.
func (f *Factory) like(opts Options) (any, error) {
	switch {
	case f == nil:
		return nil, errors.New("core: register: nil factory")
	case f.New == nil:
		return nil, errors.New("core: register: factory without New")
	case f.Mode > InstancePerCall:
		return nil, fmt.Errorf("core: register: unknown instance mode %d", f.Mode)
	}
	like := f.Like
	if v := reflect.ValueOf(like); v.Kind() == reflect.Pointer && v.IsNil() {
		like = reflect.New(v.Type().Elem()).Interface()
	}
	switch like.(type) {
	case *Factory:
		return nil, errors.New("core: register: a factory of factories")
	case nil:
		return nil, errors.New("core: register: factory without Like, which says what it makes")
	}
	if opts.Lock != nil {
		return nil, errors.New("core: register: option Lock is that of one object, a factory makes many: use Serial")
	}
	return like, nil
}

package core

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"reflect"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/traceback"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// instances is the state of a registered factory.
type instances struct {
	factory *expose.Factory
	opts    expose.Options
	single  instanceCache
}

// session holds what ends with a connection: session instances and tracked resources.
type session struct {
	instances instanceCache
	tracked   closerSet
}

// end closes all that belongs to the session.
func (s *session) end(d *Daemon) {
	s.instances.close(d.dispose)
	s.tracked.close(d.dispose)
}

// make makes an instance of o.
func (o *object) make(call *servedCall) (i *instance, err error) {
	defer func() {
		if p := recover(); p != nil {
			i, err = nil, traceback.OfPanic(p)
		}
	}()
	value, err := o.instances.factory.New(call)
	if err != nil {
		return nil, err
	}
	if _, again := value.(*expose.Factory); again {
		return nil, python.TypeError.New("a factory made a factory")
	}
	servant, err := expose.DescribeMade(value, o.instances.opts)
	if err != nil {
		return nil, errors.Join(python.TypeError.New("%v", err), closeInstance(value))
	}
	made := newServant(servant, o.instances.opts)
	made.observed, made.idle = o.observed, nil // the idle timer belongs to the factory's object
	for name, m := range made.methods {
		if known := o.methods[name]; known != nil {
			m.observer = known.observer
		}
	}
	return newInstance(value, made), nil
}

func closeInstance(value any) error {
	if c, ok := value.(io.Closer); ok {
		return c.Close()
	}
	return nil
}

// instance returns the object that serves a call of o.  Call done when the call has ended.
func (c *serverConn) instance(call *servedCall, o *object) (_ *object, done func(), err error) {
	if o.instances == nil {
		return o, func() {}, nil
	}
	var i *instance
	produce := func() (*instance, error) { return o.make(call) }
	switch o.instances.factory.Mode {
	case expose.InstancePerCall:
		i, err = o.make(call)
	case expose.InstanceSingle:
		i, err = o.instances.single.get(o, produce)
		switch {
		case err != errCacheClosed:
		case i == nil:
			err = errUnknownObject()
		default: // the object was unregistered meanwhile, so the instance serves only this call
			err = nil
		}
	default:
		i, err = c.session.instances.get(o, produce)
		if err == errCacheClosed {
			if i != nil {
				i.release(c.daemon.dispose)
			}
			err = python.ConnectionClosedError.New("the connection has ended")
		}
	}
	if err != nil {
		return nil, nil, err
	}
	return i.object, func() { i.release(c.daemon.dispose) }, nil
}

// dispose closes value if it is an io.Closer, and logs errors and panics.
func (d *Daemon) dispose(value any) {
	d.guard("Close", func() {
		if err := closeInstance(value); err != nil {
			d.opts.Logger.LogAttrs(context.Background(), slog.LevelWarn, "closing what a client used", slog.Any("error", err))
		}
	})
}

// Track closes c when the connection of the call that ctx belongs to ends, unless Untrack is called
// first (Pyro5: track_resource).  Outside of a served call, or if the connection has already ended,
// it closes c at once and returns an error.  A connection belongs to a proxy, not to a call: see
// [expose.InstanceSession].
func Track(ctx context.Context, c io.Closer) error {
	call, ok := ctx.Value(servedCallKey{}).(*servedCall)
	switch {
	case !ok || call.conn == nil:
		return errors.Join(errors.New("core: track: this is no context of a served call"), c.Close())
	case !reflect.ValueOf(c).Comparable():
		return errors.Join(fmt.Errorf("core: track: values of %T cannot be told apart, track a pointer", c), c.Close())
	case !call.conn.session.tracked.add(c):
		return errors.Join(errors.New("core: track: the connection has ended"), c.Close())
	}
	return nil
}

// Untrack undoes Track; c stays open.
func Untrack(ctx context.Context, c io.Closer) {
	if call, ok := ctx.Value(servedCallKey{}).(*servedCall); ok && call.conn != nil && reflect.ValueOf(c).Comparable() {
		call.conn.session.tracked.remove(c)
	}
}

// serving is like instance, but also keeps o's idle timer from expiring until the call is done.
func (c *serverConn) serving(call *servedCall, o *object) (*object, func(), error) {
	idle := o.idle
	if idle == nil {
		return c.instance(call, o)
	}
	idle.beginCall()
	o, done, err := c.instance(call, o)
	if err != nil {
		idle.endCall()
		return nil, nil, err
	}
	return o, func() { done(); idle.endCall() }, nil
}

// hasSessions reports whether each connection gets an instance of its own.
func (o *object) hasSessions() bool {
	if o.instances == nil {
		return false
	}
	mode := o.instances.factory.Mode
	return mode != expose.InstanceSingle && mode != expose.InstancePerCall
}

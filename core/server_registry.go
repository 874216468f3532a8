package core

import (
	"crypto/rand"
	"encoding/hex"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

// Register makes obj callable under id.  An empty id generates one: "obj_" and 32 hexadecimal
// digits. obj is any Go value, described by opts, an [expose.Servant], or an [expose.Factory] of
// either.  The error is a DaemonError if id is reserved ("Pyro.Daemon"), or if it is taken and
// Force is not set.
func (d *Daemon) Register(id string, obj any, opts expose.Options) (python.URI, error) {
	if id == "" {
		var random [16]byte
		rand.Read(random[:])
		id = "obj_" + hex.EncodeToString(random[:])
	}
	if strings.ContainsFunc(id, func(r rune) bool { return r == '@' || unicode.IsSpace(r) }) {
		return python.URI{}, python.DaemonError.New("object id %q cannot be part of a uri", id)
	}
	o, err := newObject(obj, opts)
	if err != nil {
		return python.URI{}, err
	}
	o.named(id)
	d.observe(id, o)
	o.pointer = identity(obj)
	switch {
	case opts.Force && id != daemonID:
		if old, replaced := d.objects.Swap(id, o); replaced {
			d.retire(id, old.(*object))
		}
	default:
		if _, taken := d.objects.LoadOrStore(id, o); taken {
			return python.URI{}, python.DaemonError.New("an object or class is already registered with that id")
		}
	}
	if o.pointer != nil {
		d.pointers.LoadOrStore(o.pointer, id)
	}
	if o.idle != nil {
		o.idle.start(opts.IdleTimeout, func() { d.reap(id, o) })
	}
	d.version.Add(1)
	return d.URI(id), nil
}

// Unregister removes the object id.  Calls in flight finish.  An unknown id is not an error, and
// "Pyro.Daemon" cannot be removed.
func (d *Daemon) Unregister(id string) {
	if id == daemonID {
		return
	}
	if o, ok := d.objects.LoadAndDelete(id); ok {
		d.retire(id, o.(*object))
	}
	d.version.Add(1)
}

// retireAll retires every object of a stopped daemon.
func (d *Daemon) retireAll() {
	for id, o := range d.objects.Range {
		d.retire(id.(string), o.(*object))
	}
}

// retire releases the resources of an object that is no longer registered under id.
func (d *Daemon) retire(id string, o *object) {
	if o.idle != nil {
		o.idle.stop()
	}
	if o.pointer != nil && d.pointers.CompareAndDelete(o.pointer, id) {
		for other, v := range d.objects.Range { // the same value may be registered under another id
			if v.(*object).pointer == o.pointer {
				d.pointers.LoadOrStore(o.pointer, other)
			}
		}
	}
	if o.instances != nil {
		o.instances.single.close(d.dispose)
	}
}

// reap unregisters an idle object.
func (d *Daemon) reap(id string, o *object) {
	if !d.objects.CompareAndDelete(id, o) {
		return
	}
	d.retire(id, o)
	d.version.Add(1)
	if o.onIdle != nil {
		d.guard("OnIdle", func() { o.onIdle(id) })
	}
}

// object returns what is registered under id, or nil.
func (d *Daemon) object(id string) *object {
	o, ok := d.objects.Load(id)
	if !ok {
		return nil
	}
	return o.(*object)
}

// URI returns the address of an object id on this daemon.
func (d *Daemon) URI(id string) python.URI {
	u := d.base
	u.Object = id
	return u
}

// registered lists the ids, the daemon's own first.
func (d *Daemon) registered() []string {
	ids := make(map[string]bool)
	for id := range d.objects.Range {
		ids[id.(string)] = true
	}
	delete(ids, daemonID)
	return append([]string{daemonID}, slices.Sorted(maps.Keys(ids))...)
}

func errUnknownObject() error { return python.DaemonError.New(errcode.ReasonUnknownObject) }

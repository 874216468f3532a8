package core

import "slices"

// observer returns the observer of a method of a described object.  Unknown methods share one
// observer, so that a client cannot create unlimited metric series.  No lock is needed, because a
// visitor's requests are served one at a time.
func (v *Visitor) observer(method string) CallObserver {
	if o := v.observers[method]; o != nil {
		return o
	}
	name := method
	switch {
	case method == "<batch>":
		name = "__batch__"
	case method != "" && method != "__getattr__" && method != "__setattr__" && !slices.Contains(v.meta.Methods, method):
		return v.observer("")
	}
	if v.observers == nil {
		v.observers = map[string]CallObserver{}
	}
	o := v.conn.daemon.opts.Observer.Method(v.Object, name)
	v.observers[method] = o
	return o
}

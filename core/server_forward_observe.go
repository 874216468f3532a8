package core

import "slices"

// observer returns the observer of a method of a described object.  All methods that the object
// lacks share one, so that a client cannot create series.  The requests of a visitor are sequential.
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

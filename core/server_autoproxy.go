package core

import (
	"reflect"

	"github.com/pyro-cluster/pyro-cluster/core/internal/limits"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// replacer returns the daemon's autoproxy, or nil if d is nil.
func (d *Daemon) replacer() python.Replacer {
	if d == nil {
		return nil
	}
	return autoproxy{d}
}

// autoproxy replaces the objects of a daemon by proxies of them (Pyro5 docs, "Autoproxying").
type autoproxy struct{ d *Daemon }

// Replace returns a proxy if v is a registered object of the daemon, or points to one.  It returns
// other values unchanged.
func (a autoproxy) Replace(v any) any {
	rv := reflect.ValueOf(v)
	for range limits.Depth {
		if rv.Kind() != reflect.Pointer || rv.IsNil() || !rv.CanInterface() {
			break
		}
		if p, ok := a.proxyOf(rv.Interface()); ok {
			return p
		}
		rv = rv.Elem()
	}
	return v
}

// proxyOf returns a proxy of a value that is an object of the daemon.
func (a autoproxy) proxyOf(v any) (python.ProxyState, bool) {
	if reflect.ValueOf(v).Kind() != reflect.Pointer {
		return python.ProxyState{}, false
	}
	id, ok := a.d.pointers.Load(v)
	if !ok {
		return python.ProxyState{}, false
	}
	o := a.d.object(id.(string))
	if o == nil || o.pointer != v {
		return python.ProxyState{}, false
	}
	return python.ProxyState{URI: a.d.URI(id.(string)), Methods: o.meta.Methods, Oneway: o.meta.Oneway, Attrs: o.meta.Attrs}, true
}

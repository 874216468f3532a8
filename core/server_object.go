package core

import (
	"maps"
	"reflect"
	"slices"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/replycache"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/once"
)

// Metadata says what an object offers, as in the reply to Pyro's CONNECT.  Lists are sorted.
type Metadata struct {
	Methods   []string
	Oneway    []string // the methods that send no reply
	Attrs     []string
	Contracts map[string]expose.Contract // keyed by method, if it has a contract; usually empty from Python servers
}

// object is what a daemon has registered under an id.
type object struct {
	*expose.Servant
	methods       map[string]*method
	attributes    map[string]*expose.Attribute
	meta          Metadata
	contracts     []byte             // annotation PCCT
	cachesReplies bool               // some method is Once
	outcome       replycache.Outcome // see [expose.Options].Outcome; may be nil
	serial        *serialLock        // nil if calls may run at the same time
	reading       sync.Locker        // held while an attribute is read; may be nil
	writing       sync.Locker        // held while an attribute is set; may be nil
	observed      callKinds          // observers of attributes, batches and unknown methods
	instances     *instances         // nil unless a factory is registered
	idle          *idleTimer         // nil without IdleTimeout
	onIdle        func(id string)    // called when idle expires; may be nil
	pointer       any                // see identity
}

// method is a method of an object, and what the daemon knows about it.
type method struct {
	expose.Method
	object       string       // id that the object is registered under
	observer     CallObserver // nil if nobody observes
	speed        *methodSpeed
	resultsByKey *once.Memory // results by idempotency key; nil unless the contract is [expose.Once]

	closesStream bool // the method is Pyro.Daemon's close_stream, which is exempt from limits
}

// newObject returns the registry entry for obj, which may be a Factory.
func newObject(obj any, opts expose.Options) (*object, error) {
	servant, err := expose.Describe(obj, opts)
	if err != nil {
		return nil, err
	}
	o := newServant(servant, opts)
	if f, ok := obj.(*expose.Factory); ok {
		o.instances = &instances{factory: f, opts: opts}
	}
	return o, nil
}

// newServant returns the registry entry for a servant.
func newServant(servant *expose.Servant, opts expose.Options) *object {
	o := &object{
		Servant:    servant,
		methods:    make(map[string]*method, len(servant.Methods)),
		attributes: make(map[string]*expose.Attribute, len(servant.Attributes)),
		meta:       Metadata{Contracts: make(map[string]expose.Contract)},
		reading:    opts.Lock,
		writing:    opts.Lock,
		outcome:    opts.Outcome,
	}
	var resultsByKey once.Memory
	for _, m := range servant.Methods {
		known := &method{Method: m, speed: newMethodSpeed(m.Waits)}
		o.methods[m.Name] = known
		if m.Oneway {
			o.meta.Oneway = append(o.meta.Oneway, m.Name)
		}
		if m.Contract != expose.Plain {
			o.meta.Contracts[m.Name] = m.Contract
		}
		if m.Contract.Repeat() == expose.Once && !m.Oneway {
			o.cachesReplies = true
			known.resultsByKey = &resultsByKey
		}
	}
	for _, a := range servant.Attributes {
		o.attributes[a.Name] = &a
	}
	slices.Sort(o.meta.Oneway)
	o.meta.Methods, o.meta.Attrs = slices.Sorted(maps.Keys(o.methods)), slices.Sorted(maps.Keys(o.attributes))
	o.contracts = expose.AppendContracts(nil, o.meta.Contracts)
	if opts.Serial {
		o.serial = new(serialLock)
	}
	if rw, ok := opts.Lock.(interface{ RLocker() sync.Locker }); ok {
		o.reading = rw.RLocker()
	}
	if opts.IdleTimeout > 0 {
		o.idle, o.onIdle = new(idleTimer), opts.OnIdle
	}
	return o
}

// named records the object's id in its methods.
func (o *object) named(id string) {
	for _, m := range o.methods {
		m.object = id
	}
}

// method looks up a method by name.  Its errors match Pyro5's _get_attribute.
func (o *object) method(name string) (*method, error) {
	if m := o.methods[name]; m != nil {
		return m, nil
	}
	switch {
	case expose.IsPrivate(name):
		return nil, python.AttributeError.New("attempt to access private attribute '%s'", name)
	case o.attributes[name] != nil:
		return nil, python.AttributeError.New("attempt to access unexposed attribute '%s'", name)
	}
	return nil, python.AttributeError.New("'%s' object has no attribute '%s'", o.Class, name)
}

// attribute finds an attribute; the errors are those of Pyro5's _get_exposed_property_value.
func (o *object) attribute(name string) (*expose.Attribute, error) {
	if a := o.attributes[name]; a != nil {
		return a, nil
	}
	if o.methods[name] != nil {
		return nil, errUnexposed(name)
	}
	return nil, python.AttributeError.New("type object '%s' has no attribute '%s'", o.Class, name)
}

func errUnexposed(name string) error {
	return python.AttributeError.New("attempt to access unexposed or unknown remote attribute '%s'", name)
}

// identity returns the key by which autoproxying recognizes obj, or nil if there is none.  Only
// pointers have an identity.  Pointers to zero-size values do not, because Go may make them equal.
func identity(obj any) any {
	t := reflect.TypeOf(obj)
	if t.Kind() != reflect.Pointer || t.Elem().Size() == 0 {
		return nil
	}
	if _, ok := obj.(*expose.Factory); ok {
		return nil
	}
	return obj
}

// observe makes the calls of an object known to the daemon's observer.
func (d *Daemon) observe(id string, o *object) {
	w := d.opts.Observer
	if w == nil {
		return
	}
	o.observed = callKinds{w.Method(id, "__getattr__"), w.Method(id, "__setattr__"), w.Method(id, "__batch__"), w.Method(id, "")}
	for name, m := range o.methods {
		m.observer = w.Method(id, name)
	}
}

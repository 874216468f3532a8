package python

import (
	"slices"
	"strings"
)

// This file translates between Pyro4's and Pyro5's names and states.

// Pyro4Only is set in the ids of serializers that Pyro4 alone has.
const Pyro4Only = 0x80

// pyro4Serializers write the classes of Pyro4.  All serializers read both.
var pyro4Serializers = [...]Serializer{
	Serpent{Options{Pyro4: true}},
	Marshal{Options{Pyro4: true}},
	JSON{Options{Pyro4: true}},
	Msgpack{Options{Pyro4: true}},
}

// Pyro4Serializers returns Pyro4's serializers, except pickle, dill and cloudpickle.
func Pyro4Serializers() []Serializer { return slices.Clone(pyro4Serializers[:]) }

// Pyro4SerializerByName returns one of [Pyro4Serializers].
func Pyro4SerializerByName(name string) (Serializer, bool) {
	for _, s := range pyro4Serializers {
		if s.Name() == name {
			return s, true
		}
	}
	return nil, false
}

const (
	errorsPrefix        = "Pyro5.errors."
	errors4Prefix       = "Pyro4.errors."
	BatchExceptionClass = "Pyro5.core._ExceptionWrapper" // wraps an exception among the results of a batch
	daemonClass         = "Pyro5.server.Daemon"
)

// pyro4Classes are Pyro4's names of the classes that are not exceptions.
var pyro4Classes = []struct{ pyro5, pyro4 string }{
	{uriClass, "Pyro4.core.URI"},
	{proxyClass, "Pyro4.core.Proxy"},
	{daemonClass, "Pyro4.core.Daemon"},
	{BatchExceptionClass, "Pyro4.futures._ExceptionWrapper"},
}

// pyro5Class returns Pyro5's name of a class.
func pyro5Class(class string) string {
	if !strings.HasPrefix(class, "Pyro4.") {
		return class
	}
	if name, ok := strings.CutPrefix(class, errors4Prefix); ok {
		return errorsPrefix + name
	}
	for _, c := range pyro4Classes {
		if class == c.pyro4 {
			return c.pyro5
		}
	}
	return class
}

// pyro4Class returns Pyro4's name of a class.
func pyro4Class(class string) string {
	if !strings.HasPrefix(class, "Pyro5.") {
		return class
	}
	if name, ok := strings.CutPrefix(class, errorsPrefix); ok {
		return errors4Prefix + name
	}
	for _, c := range pyro4Classes {
		if class == c.pyro5 {
			return c.pyro4
		}
	}
	return class
}

// pyro4Reduced adapts a result of reduce to Pyro4, by changing the dicts that stand for objects.
func pyro4Reduced(v any) any {
	d, ok := v.(Dict)
	if !ok || len(d) == 0 || d[0].Key != any(classKey) {
		return v
	}
	class, _ := d[0].Value.(string)
	name := pyro4Class(class)
	if name == class {
		return v
	}
	changed := append(Dict{{classKey, name}}, d[1:]...)
	if class == proxyClass && len(changed) == 2 {
		if state, ok := changed[1].Value.(Tuple); ok && len(state) == 6 {
			changed[1].Value = proxyState4(state)
		}
	}
	return changed
}

// proxyState4 converts a proxy's state to Pyro4's form, which ends with the timeout, the HMAC key,
// the handshake, the number of retries and the serializer (Pyro4 core.py,
// Proxy.__getstate_for_dict__).
func proxyState4(s Tuple) Tuple { return Tuple{s[0], s[1], s[2], s[3], 0.0, nil, s[4], 0, s[5]} }

// proxyState5 converts the state of a proxy to Pyro5's form.  Pyro4's has 9 items, or 8 without the
// serializer; Pyrolite's has 7, without the HMAC key too.  The extra items are dropped: they are
// the sender's own settings and secrets.
func proxyState5(s []any) []any {
	switch len(s) {
	case 7:
		return append(s[:4:4], s[5], nil)
	case 8:
		return append(s[:4:4], s[6], nil)
	case 9:
		return append(s[:4:4], s[6], s[8])
	}
	return s
}

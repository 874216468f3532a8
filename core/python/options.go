package python

// Options change how the serializers of this package write and read.
type Options struct {
	Pyro4    bool     // write the names of classes as Pyro4 has them; both are read
	Ordered  bool     // read every dict as a [Dict], which keeps the order of its items
	Replacer Replacer // nil sends values as they are

	// BytesRepr makes [Serpent] write bytes as the literal b'ab' instead of a base64 dict, as Pyro5
	// does with SERPENT_BYTES_REPR.  Both forms are always read.
	BytesRepr bool
}

// Replacer replaces values when they are sent: a daemon sends proxies in place of the objects that
// are registered with it.
type Replacer interface {
	// Replace returns what is sent in place of v, or v.
	Replace(v any) any
}

// reduce calls the function reduce, and applies the options Replacer and Pyro4.
func (o Options) reduce(v any) (any, error) {
	if o.Replacer != nil {
		v = o.Replacer.Replace(v)
	}
	reduced, err := reduce(v)
	if err == nil && o.Pyro4 {
		reduced = pyro4Reduced(reduced)
	}
	return reduced, err
}

// options implements optional for the types that embed Options.
func (o Options) options() Options { return o }

// optional is a serializer of this package.
type optional interface {
	options() Options
	with(Options) Serializer
}

func (s Serpent) with(o Options) Serializer { s.Options = o; return s }
func (s JSON) with(o Options) Serializer    { s.Options = o; return s }
func (s Msgpack) with(o Options) Serializer { s.Options = o; return s }
func (s XML) with(o Options) Serializer     { s.Options = o; return s }
func (s Pickle) with(o Options) Serializer  { s.Options = o; return s }

// with leaves out the Replacer: marshal has no proxies, as in Pyro5.
func (s Marshal) with(o Options) Serializer {
	s.Options = o
	s.Replacer = nil
	return s
}

// WithReplacer returns s with the option Replacer.  Serializers of other packages are returned as
// they are.
func WithReplacer(s Serializer, r Replacer) Serializer {
	o, ok := s.(optional)
	if !ok || r == nil {
		return s
	}
	options := o.options()
	options.Replacer = r
	return o.with(options)
}

// InOrder returns s with the option Ordered.  Serializers of other packages are returned as they
// are.
func InOrder(s Serializer) Serializer {
	o, ok := s.(optional)
	if !ok {
		return s
	}
	options := o.options()
	options.Ordered = true
	return o.with(options)
}

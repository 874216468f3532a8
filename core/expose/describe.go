package expose

import (
	"fmt"
	"maps"
	"slices"
)

// Describe returns the remote interface of obj, which is a *Servant, a *Factory or any Go value.
// For a Factory, it describes the objects that are made.  The error says what cannot be exposed.
func Describe(obj any, opts Options) (*Servant, error) {
	if f, ok := obj.(*Factory); ok {
		like, err := f.like(opts)
		if err != nil {
			return nil, err
		}
		return DescribeMade(like, opts)
	}
	return describe(obj, opts, false)
}

// DescribeMade is Describe for an object that a [Factory] has made.
func DescribeMade(obj any, opts Options) (*Servant, error) { return describe(obj, opts, true) }

func describe(obj any, opts Options, made bool) (*Servant, error) {
	s, ok := obj.(*Servant)
	switch {
	case opts.IdleTimeout < 0:
		return nil, fmt.Errorf("core: register: IdleTimeout %v is negative", opts.IdleTimeout)
	case !ok:
		var err error
		if s, err = reflectServant(obj, opts, made); err != nil {
			return nil, err
		}
	case s == nil:
		return nil, fmt.Errorf("core: register: nil servant")
	case opts.Names != nil || opts.Params != nil || opts.Readable != nil || opts.Writable != nil:
		return nil, fmt.Errorf("core: register %s: Names, Params, Readable and Writable are for Go values, a Servant has its own", s.Class)
	default:
		s = &Servant{s.Class, s.Doc, slices.Clone(s.Methods), slices.Clone(s.Attributes), s.Interface}
		for i := range s.Methods {
			s.Methods[i].bound = nil // a caller of Describe may have changed Func since
			if err := s.Methods[i].takeTypes(); err != nil {
				return nil, fmt.Errorf("core: register %s: %w", s.Class, err)
			}
		}
	}
	if err := s.check(); err != nil {
		return nil, fmt.Errorf("core: register %s: %w", s.Class, err)
	}
	if err := s.apply(opts); err != nil {
		return nil, fmt.Errorf("core: register %s: %w", s.Class, err)
	}
	if opts.Intercept != nil {
		s.intercept(opts.Intercept)
	}
	return s, nil
}

// check returns an error if a member cannot be called, or there is none.
func (s *Servant) check() error {
	names := make(map[string]bool)
	for _, m := range s.Methods {
		if err := checkName(names, m.Name); err != nil {
			return err
		}
		switch {
		case m.Func == nil && m.Direct == nil:
			return fmt.Errorf("method %q has no Func", m.Name)
		case m.Func != nil && m.Direct != nil:
			return fmt.Errorf("method %q has Func and Direct, want one of them", m.Name)
		}
	}
	for _, a := range s.Attributes {
		if err := checkName(names, a.Name); err != nil {
			return err
		}
		if a.Read == nil {
			return fmt.Errorf("attribute %q has no Read", a.Name)
		}
	}
	if len(names) == 0 {
		return fmt.Errorf("nothing to expose (no methods for callers, and option Readable names no field)")
	}
	return checkInterface(s.Interface)
}

// checkName adds a member's name to names.  It fails if the name is private, invalid or a duplicate.
func checkName(names map[string]bool, name string) error {
	switch {
	case IsPrivate(name):
		return fmt.Errorf("%q: exposing private names (starting with _) is not allowed", name)
	case !isIdentifier(name):
		return fmt.Errorf("%q is not a name that Python can call", name)
	case names[name]:
		return fmt.Errorf("two members are called %q", name)
	}
	names[name] = true
	return nil
}

// apply applies the options Oneway, Contracts and Docs to the methods.
func (s *Servant) apply(opts Options) error {
	change := func(option string, names []string, change func(m *Method)) error {
		for _, name := range names {
			i := slices.IndexFunc(s.Methods, func(m Method) bool { return m.Name == name })
			if i < 0 {
				return fmt.Errorf("option %s names the unknown method %q", option, name)
			}
			change(&s.Methods[i])
		}
		return nil
	}
	if err := change("Oneway", opts.Oneway, func(m *Method) { m.Oneway = true }); err != nil {
		return err
	}
	if err := change("Contracts", slices.Sorted(maps.Keys(opts.Contracts)), func(m *Method) { m.Contract = opts.Contracts[m.Name] }); err != nil {
		return err
	}
	return change("Docs", slices.Sorted(maps.Keys(opts.Docs)), func(m *Method) { m.Doc = opts.Docs[m.Name] })
}

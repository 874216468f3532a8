package naming

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
)

// optionsByObject returns the options of each object.  An option for a method applies to the objects
// that have the method.  It is an error if none has.
func optionsByObject(objects map[string]any, opts expose.Options) (map[string]expose.Options, error) {
	all := make(map[string]expose.Options, len(objects))
	bare := opts
	bare.Params, bare.Oneway, bare.Contracts, bare.Docs = nil, nil, nil, nil
	named := slices.Concat(opts.Oneway, slices.Sorted(maps.Keys(opts.Params)), slices.Sorted(maps.Keys(opts.Contracts)), slices.Sorted(maps.Keys(opts.Docs)))
	if len(objects) < 2 || len(named) == 0 {
		for name := range objects {
			all[name] = opts
		}
		return all, nil
	}
	for _, name := range slices.Sorted(maps.Keys(objects)) {
		s, err := expose.Describe(objects[name], bare)
		if err != nil {
			return nil, fmt.Errorf("naming: serve %q: %w", name, err)
		}
		has := func(method string) bool {
			return slices.ContainsFunc(s.Methods, func(m expose.Method) bool { return m.Name == method })
		}
		own := opts
		own.Params, own.Contracts, own.Docs = only(opts.Params, has), only(opts.Contracts, has), only(opts.Docs, has)
		own.Oneway = slices.DeleteFunc(slices.Clone(opts.Oneway), func(method string) bool { return !has(method) })
		all[name] = own
		named = slices.DeleteFunc(named, has)
	}
	if len(named) > 0 {
		return nil, fmt.Errorf("naming: serve: the options name the method %q, which none of the objects has", named[0])
	}
	return all, nil
}

// nameCalledObjects passes the name of the called object to an interceptor that several objects
// share.  An ACL guard would otherwise apply one object's rules to all of them.
func nameCalledObjects(options map[string]expose.Options) {
	if len(options) < 2 {
		return
	}
	for name, opts := range options {
		shared := opts.Intercept
		if shared == nil {
			continue
		}
		opts.Intercept = func(ctx context.Context, member string, run func(context.Context) error) error {
			return shared(servedcall.WithObjectName(ctx, name), member, run)
		}
		options[name] = opts
	}
}

// only returns the entries whose keys pass, or nil if none does.
func only[V any](entries map[string]V, passes func(string) bool) map[string]V {
	kept := maps.Clone(entries)
	maps.DeleteFunc(kept, func(key string, _ V) bool { return !passes(key) })
	if len(kept) == 0 {
		return nil
	}
	return kept
}

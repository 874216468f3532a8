package core_test

import (
	"context"
	"slices"
	"sync"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
)

// shelf is written against the names of release e8fa523.
type shelf struct{ Secret string }

func (*shelf) Size() int { return 2 }

func (*shelf) At(i int) (string, error) {
	if i > 1 {
		return "", core.IndexError.New("no item %d", i)
	}
	return []string{"a", "b"}[i], nil
}

// Measure calls the proxy that it gets, and hands it back.
func (*shelf) Measure(ctx context.Context, other core.ProxyState) (int, core.ProxyState, error) {
	p := other.Proxy(core.ProxyOptions{})
	defer p.Close()
	n, err := core.Len(ctx, p)
	return n, other, err
}

func TestDeprecatedNames(t *testing.T) {
	t.Parallel()
	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	var served sync.WaitGroup
	defer served.Wait()
	defer d.Close()
	//lint:ignore SA1019 programs of the first release use it
	uri, err := d.Register("shelf", &shelf{}, core.ObjectOptions{Names: map[string]string{"Size": "__len__", "At": "__getitem__"}, HideFields: true})
	if err != nil {
		t.Fatal(err)
	}
	served.Go(func() { d.Serve(context.Background()) })

	for _, serializer := range []string{"serpent", "msgpack"} {
		p := core.NewProxy(uri, core.ProxyOptions{Serializer: serializer})
		defer p.Close()
		var items []any
		for item, err := range core.Items(t.Context(), p) {
			if err != nil {
				t.Fatal(err)
			}
			items = append(items, item)
		}
		if want := []any{"a", "b"}; !slices.Equal(items, want) {
			t.Errorf("%s: items are %v, want %v", serializer, items, want)
		}
		var result core.Tuple
		if err := p.Call(t.Context(), "measure", &result, core.ProxyState{URI: uri}); err != nil {
			t.Fatal(err)
		}
		var back core.ProxyState
		if err := core.Convert(&back, result[1]); err != nil || result[0] != int64(2) || back.URI != uri {
			t.Errorf("%s: measure returns %v (%v), want 2 and a proxy of %s", serializer, result, err, uri)
		}
		if meta, err := p.Metadata(t.Context()); err != nil || len(meta.Attrs) > 0 {
			t.Errorf("%s: attributes are %v (%v), want none", serializer, meta.Attrs, err)
		}
	}
}

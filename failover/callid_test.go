package failover_test

import (
	"context"
	"slices"
	"sync"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/callmeta"
)

// identified is an object that returns call ids.
type identified struct{ self *core.Proxy }

func (*identified) Own(ctx context.Context) string { return core.StableCallID(ctx) }

// Keyed fails unless the id is that of the idempotency key, from which a replica would derive it.
func (*identified) Keyed(ctx context.Context) (string, error) {
	id := core.StableCallID(ctx)
	if key, _, _ := failover.NumberOf(core.CallInfoFrom(ctx)); id != callmeta.IDOfKey(key.Session, key.Sequence).String() {
		return "", python.ValueError.New("the id %s does not belong to the key %v", id, key)
	}
	return id, nil
}

// Nested passes all its annotations on.
func (o *identified) Nested(ctx context.Context) ([]string, error) {
	ids := []string{core.StableCallID(ctx), ""}
	return ids, o.self.Call(core.WithAnnotations(ctx, core.CallInfoFrom(ctx).Annotations), "own", &ids[1])
}

func TestStableCallID(t *testing.T) {
	t.Parallel()
	o := new(identified)
	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	direct, err := d.Register("ids", o, expose.Options{Contracts: map[string]expose.Contract{"keyed": expose.Numbered}})
	if err != nil {
		t.Fatal(err)
	}
	o.self = stock(t, direct)
	var served sync.WaitGroup
	served.Go(func() { d.Serve(context.Background()) })
	defer served.Wait()
	defer d.Close()
	if id := core.StableCallID(t.Context()); id != "" {
		t.Errorf("outside of a call: got %q", id)
	}

	given := callmeta.NewID()
	withID := callmeta.WithStableID(t.Context(), given)
	key := failover.Number{Session: callmeta.NewID(), Sequence: 1}
	for _, uri := range []python.URI{direct, routeBy(t, failover.Static(direct)).URI("ids")} {
		for _, opts := range []core.ProxyOptions{{}, {Compress: true}, {Serializer: "serpent"}} {
			p := core.NewProxy(uri, opts)
			defer p.Close()
			call := func(ctx context.Context, method string) (id string) {
				if err := p.Call(ctx, method, &id); err != nil {
					t.Fatal(err)
				}
				return id
			}
			if a, b := call(t.Context(), "own"), call(t.Context(), "own"); a == b || len(a) != 32 {
				t.Errorf("%s: two calls without an id got %q and %q", uri, a, b)
			}
			if got, want := call(key.Context(t.Context()), "keyed"), callmeta.IDOfKey(key.Session, 1).String(); got != want {
				t.Errorf("%s: a keyed call got %q, want %q", uri, got, want)
			}
			var ids []string
			if err := p.Call(withID, "nested", &ids); err != nil || ids[0] != given.String() || ids[1] == ids[0] {
				t.Errorf("%s: a call with the id %s and its nested call got %q, %v", uri, given, ids, err)
			}
			var batched []any
			for id, err := range p.Batch().Call("own").Call("own").Do(withID) {
				batched = append(batched, id, err)
			}
			if want := []any{given.String() + "-0", nil, given.String() + "-1", nil}; !slices.Equal(batched, want) {
				t.Errorf("%s: a batch got %v, want %v", uri, batched, want)
			}
		}
	}
}

package core

import (
	"bytes"
	"context"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"iter"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// vault has fields of several kinds.
type vault struct {
	mu      sync.RWMutex
	Balance map[string]int
	Owner   string
	Limit   int
	Tags    []string
	Heir    *string
	Any     any
	Lock    lockProbe
	*Extra
}

type Extra struct{ Depth int }

func (v *vault) Deposit(name string, amount int) int {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.Balance[name] += amount
	v.Owner = strings.Repeat(name, amount%7)
	return v.Balance[name]
}

// lockProbe tells which lock is held while it is encoded.
type lockProbe struct{ mu *sync.RWMutex }

func (l lockProbe) MarshalText() ([]byte, error) {
	if l.mu.TryLock() {
		l.mu.Unlock()
		return []byte("none"), nil
	}
	if l.mu.TryRLock() {
		l.mu.RUnlock()
		return []byte("shared"), nil
	}
	return []byte("exclusive"), nil
}

func newVault() *vault {
	v := &vault{Balance: map[string]int{}, Owner: "irmen"}
	v.Lock.mu = &v.mu
	return v
}

func TestFieldsAreAskedFor(t *testing.T) {
	t.Parallel()
	d := serve(t, DaemonOptions{})
	v := newVault()
	members := func(id string, opts expose.Options) (*Proxy, Metadata) {
		uri, err := d.Register(id, v, opts)
		if err != nil {
			t.Fatal(err)
		}
		p := proxyFor(t, uri, ProxyOptions{})
		meta, err := p.Metadata(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return p, meta
	}
	if _, meta := members("plain", expose.Options{}); !slices.Equal(meta.Methods, []string{"deposit"}) || len(meta.Attrs) > 0 {
		t.Errorf("without options: got %+v", meta)
	}
	p, meta := members("fields", expose.Options{Readable: []string{"owner", "depth"}, Writable: []string{"balance", "limit", "tags", "heir", "any"}, Lock: &v.mu})
	if want := []string{"any", "balance", "depth", "heir", "limit", "owner", "tags"}; !slices.Equal(meta.Attrs, want) {
		t.Errorf("attributes: got %v, want %v", meta.Attrs, want)
	}
	ctx := t.Context()
	if err := p.SetAttr(ctx, "owner", "thief"); !errors.Is(err, python.AttributeError) || v.Owner != "irmen" {
		t.Errorf("setting a field that is readable: got %v, owner %s", err, v.Owner)
	}
	if err := p.Attr(ctx, "depth", nil); !errors.Is(err, python.AttributeError) || !strings.Contains(err.Error(), "embedded struct that is nil") {
		t.Errorf("a field of an embedded struct that is nil: got %v", err)
	}
	for _, tc := range []struct {
		name  string
		value any
		want  string // the error's text
	}{
		{"limit", 5, ""},
		{"limit", nil, "TypeError: attribute 'limit': got None, want int"},
		{"balance", nil, "TypeError: attribute 'balance': got None, want map[string]int"},
		{"tags", nil, "TypeError: attribute 'tags': got None, want []string"},
		{"heir", "joe", ""},
		{"heir", nil, ""},
		{"any", nil, ""},
	} {
		err := p.SetAttr(ctx, tc.name, tc.value)
		if got := errorText(err); got != tc.want {
			t.Errorf("%s = %v: got %q, want %q", tc.name, tc.value, got, tc.want)
		}
	}
	if v.Limit != 5 || v.Balance == nil || v.Heir != nil {
		t.Errorf("got %d, %v, %v", v.Limit, v.Balance, v.Heir)
	}
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// The lock of an object is held until the value of its field has been encoded.
func TestFieldsAreLocked(t *testing.T) {
	t.Parallel()
	d := serve(t, DaemonOptions{})
	for name, want := range map[string]string{"rw": "shared", "plain": "exclusive"} {
		v := newVault()
		var lock sync.Locker = &v.mu
		if name == "plain" {
			lock = struct{ sync.Locker }{lock} // which has no readers
		}
		uri, err := d.Register(name, v, expose.Options{Readable: []string{"lock"}, Lock: lock})
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range python.Serializers() {
			p := proxyFor(t, uri, ProxyOptions{Serializer: s.Name()})
			var got string
			if err := p.Attr(t.Context(), "lock", &got); err != nil || got != want {
				t.Errorf("%s, %s: got %q, %v, want %q", name, s.Name(), got, err, want)
			}
		}
		if !v.mu.TryLock() {
			t.Errorf("%s: the lock is still held", name)
		}
	}
}

// The fields of an object can be read and set while its methods change them.
func TestFieldsWhileMethodsRun(t *testing.T) {
	t.Parallel()
	d := serve(t, DaemonOptions{})
	v := newVault()
	uri, err := d.Register("vault", v, expose.Options{Readable: []string{"balance", "owner"}, Writable: []string{"limit"}, Lock: &v.mu})
	if err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	for _, use := range []func(p *Proxy, i int) error{
		func(p *Proxy, i int) error { return p.Call(t.Context(), "deposit", nil, string(rune('a'+i%26)), i) },
		func(p *Proxy, i int) error { return p.SetAttr(t.Context(), "limit", i) },
		func(p *Proxy, _ int) error { var m map[string]int; return p.Attr(t.Context(), "balance", &m) },
		func(p *Proxy, i int) error {
			var owner string
			err := p.Attr(t.Context(), "owner", &owner)
			if owner != "irmen" && strings.Trim(owner, owner[:min(1, len(owner))]) != "" {
				t.Errorf("owner: got %q, which nobody wrote", owner)
			}
			return err
		},
	} {
		p := proxyFor(t, uri, ProxyOptions{})
		all.Go(func() {
			for i := range 500 {
				if err := use(p, i); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
}

// The methods of a batch take the lock themselves, whatever the message says that they are.
func TestBatchCalledAttribute(t *testing.T) {
	t.Parallel()
	d := serve(t, DaemonOptions{})
	v := newVault()
	if _, err := d.Register("vault", v, expose.Options{Readable: []string{"balance"}, Lock: &v.mu}); err != nil {
		t.Fatal(err)
	}
	c := connectRaw(t, d, "vault")
	for _, name := range []string{"__getattr__", "__setattr__"} {
		deposit := []any{"deposit", []any{"a", 1}, map[string]any{}}
		c.send(wire.Header{Type: wire.MsgInvoke, Serializer: 4, Seq: 1, Flags: wire.FlagBatch}, nil, c.request(python.Request{Object: "vault", Method: name, Args: []any{deposit}, Kwargs: noKwargs}))
		if got, ok := c.parse(c.receive()).([]any); !ok || len(got) != 1 {
			t.Errorf("%s: got %v, want one result", name, got)
		}
	}
}

// Types whose methods nobody means to expose.
type (
	embedding struct {
		sync.Mutex
		*bytes.Buffer
		json.Marshaler
		ownBase
	}
	ownBase struct{ sync.Locker }
	cyclic  struct{ *cycle }
	cycle   struct{ *cyclic }
	textual struct{}
)

func (*embedding) Run()                                    {}
func (ownBase) Inherited()                                 {}
func (cycle) Turn()                                        {}
func (textual) String() string                             { return "" }
func (textual) Error() string                              { return "" }
func (textual) GoString() string                           { return "" }
func (textual) MarshalText() ([]byte, error)               { return nil, nil }
func (*textual) UnmarshalText(text []byte) error           { return nil }
func (textual) MarshalJSON() ([]byte, error)               { return nil, nil }
func (textual) MarshalJSONTo(*jsontext.Encoder) error      { return nil }
func (*textual) UnmarshalJSONFrom(*jsontext.Decoder) error { return nil }
func (textual) Close() error                               { return nil }
func (textual) Read(n int) string                          { return "" }
func (textual) Items() iter.Seq[int]                       { return nil }

func TestMethodsForCallers(t *testing.T) {
	t.Parallel()
	made := func(like any) *expose.Factory {
		return &expose.Factory{Like: like, New: func(context.Context) (any, error) { return like, nil }}
	}
	for _, tc := range []struct {
		name  string
		obj   any
		names map[string]string
		want  []string
	}{
		{"embedded types of others", &embedding{}, nil, []string{"inherited", "run"}},
		{"one that is asked for", &embedding{}, map[string]string{"TryLock": "try_lock", "Run": "-"}, []string{"inherited", "try_lock"}},
		{"embedded in a circle", &cyclic{&cycle{nil}}, nil, []string{"turn"}},
		{"conventions of Go", &textual{}, nil, []string{"close", "items", "read"}},
		{"conventions that are asked for", textual{}, map[string]string{"String": "text"}, []string{"close", "items", "read", "text"}},
		{"what a factory closes", made(&textual{}), nil, []string{"items", "read"}},
		{"what callers may close", made(&textual{}), map[string]string{"Close": "close"}, []string{"close", "items", "read"}},
	} {
		o, err := newObject(tc.obj, expose.Options{Names: tc.names})
		if err != nil {
			t.Errorf("%s: %v", tc.name, err)
			continue
		}
		if !reflect.DeepEqual(o.meta.Methods, tc.want) {
			t.Errorf("%s: got %v, want %v", tc.name, o.meta.Methods, tc.want)
		}
	}
}

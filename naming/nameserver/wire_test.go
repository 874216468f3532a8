package nameserver

import (
	"errors"
	"maps"
	"reflect"
	"slices"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

var serializers = []string{"serpent", "marshal", "json", "msgpack"}

// TestWire makes the calls of a stock client with each serializer, over a socket.
func TestWire(t *testing.T) {
	t.Parallel()
	for _, serializer := range serializers {
		t.Run(serializer, func(t *testing.T) {
			t.Parallel()
			n := startNode(t, newFakeStore())
			p := core.NewProxy(n.URI(protocol.ObjectID), core.ProxyOptions{Serializer: serializer})
			defer p.Close()
			call := func(method string, args ...any) any {
				t.Helper()
				var v any
				if err := p.Call(t.Context(), method, &v, args...); err != nil {
					t.Fatalf("%s%v: %v", method, args, err)
				}
				return v
			}
			check := func(got, want any) {
				t.Helper()
				if got, want := plain(got), plain(want); !reflect.DeepEqual(got, want) {
					t.Errorf("got %#v, want %#v", got, want)
				}
			}
			tags := any([]any{"x"})
			if serializer == "serpent" || serializer == "marshal" {
				tags = python.Set{"x"}
			}
			check(call("ping"), nil)
			check(call("register", "a", uriA, false, tags), nil)
			check(call("register", python.Kwargs{"name": "b", "uri": uriB, "safe": true, "metadata": nil}), nil)
			check(call("register", "c", uri(uriA)), nil)
			check(call("lookup", "a"), uri(uriA))
			check(call("lookup", "a", 0.0), uri(uriA))
			check(call("list", "b"), dict{"b": uriB})
			check(call("list", python.Kwargs{"regex": "a|b", "return_metadata": true}),
				dict{"a": []any{uriA, []any{"x"}}, "b": []any{uriB, []any{}}})
			check(call("yplookup", []any{"x"}), dict{"a": []any{uriA, []any{"x"}}})
			check(call("yplookup", nil, tags, false), dict{"a": uriA})
			check(call("set_metadata", "b", []any{}), nil)
			check(call("join", "g", "PYRO:o@h:1", python.Kwargs{"member": "m", "weight": 2}), "m")
			check(call("members", "g"), dict{"name": "g", "version": int64(6), "members": []any{
				dict{"id": "m", "uri": "PYRO:o@h:1", "zone": "", "weight": int64(2), "alive": true, "reason": "", "standby": false}}})
			check(call("leave", "g", "m"), true)
			check(call("remove", "a"), int64(1))

			var v any
			err := p.Call(t.Context(), "lookup", &v, "b", true)
			if serializer == "marshal" {
				namingtest.CheckException(t, err, python.ValueError, "unmarshallable object*")
			} else if err != nil {
				t.Errorf("lookup with tags: %v", err)
			} else {
				check(v, []any{uri(uriB), []any{}})
			}
			namingtest.CheckException(t, p.Call(t.Context(), "lookup", nil, "a"), python.NamingError, "unknown name: a")
			namingtest.CheckException(t, p.Call(t.Context(), "register", nil, "b", uriA, true), python.NamingError, "name already registered: b")
			for _, bad := range [][]any{{}, {"a", "b", "c", "d"}, {"a", python.Kwargs{"nonsense": 1}}, {"a", python.Kwargs{"name": "a"}}} {
				namingtest.CheckException(t, p.Call(t.Context(), "lookup", nil, bad...), python.TypeError, "*")
			}
			check(call("ping"), nil)
		})
	}
}

// plain makes sequences and sets lists, since not every serializer tells them apart, and sorts
// nothing: all have one member at most.
func plain(v any) any {
	var items []any
	switch v := v.(type) {
	case python.Tuple:
		items = v
	case python.Set:
		items = v
	case python.FrozenSet:
		items = v
	case []any:
		items = v
	case dict:
		m := dict{}
		for key, value := range v {
			m[key] = plain(value)
		}
		return m
	default:
		return v
	}
	list := make([]any, len(items))
	for i := range items {
		list[i] = plain(items[i])
	}
	return list
}

func TestMetadataTellsContracts(t *testing.T) {
	t.Parallel()
	n := startNode(t, newFakeStore())
	p := core.NewProxy(n.URI(protocol.ObjectID), core.ProxyOptions{})
	defer p.Close()
	m, err := p.Metadata(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	const plain, idempotent, readOnly = expose.Plain, expose.Idempotent, expose.ReadOnly
	want := map[string]expose.Contract{
		"count": readOnly, "entry": readOnly, "groups": readOnly, "list": readOnly, "lookup": readOnly, "members": readOnly, "ping": readOnly, "yplookup": readOnly,
		"changes": readOnly, "members_after": readOnly, "missing_members": readOnly, "report": expose.Idempotent, "list_at": readOnly, "revision": readOnly,
		"grant": plain, "join": plain, "leave": plain, "leave_dead": plain, "set_drained": plain, "register": plain, "register_all": plain, "remove": plain, "set_metadata": plain,
		"renew": idempotent, "revoke": idempotent, "time_left": readOnly, "lock": plain, "unlock": idempotent, "locks": readOnly, "holder": readOnly, "transact": plain,
		"rules": readOnly, "set_rules": plain, "explain": readOnly,
	}
	if !slices.Equal(m.Methods, slices.Sorted(maps.Keys(want))) || len(m.Oneway) > 0 || len(m.Attrs) > 0 {
		t.Errorf("got %+v, want the methods %v", m, want)
	}
	for method, contract := range want {
		if got := m.Contracts[method]; got != contract {
			t.Errorf("contract of %s: got %d, want %d", method, got, contract)
		}
	}
}

func TestBadSessionAnnotation(t *testing.T) {
	t.Parallel()
	n := startNode(t, newFakeStore())
	p := core.NewProxy(n.URI(protocol.ObjectID), core.ProxyOptions{})
	defer p.Close()
	ctx := core.WithAnnotations(t.Context(), core.Annotations{failover.NumberAnnotation: make([]byte, 31)})
	err := p.Call(ctx, "register", nil, "a", uriA)
	namingtest.CheckException(t, err, python.ProtocolError, "annotation PCSQ has 31 bytes, want 32")
	if err := p.Call(t.Context(), "lookup", nil, "a"); !errors.Is(err, python.NamingError) {
		t.Errorf("lookup after the refused register: got %v, want unknown name", err)
	}
}

// startNode serves a name server on a free port until the test ends.
func startNode(t *testing.T, s Store) *core.Daemon {
	t.Helper()
	d := namingtest.Listen(t, core.DaemonOptions{})
	server := NewServer(s, ServerOptions{URI: d.URI(protocol.ObjectID), Events: d.URI(protocol.EventsID)})
	if _, err := d.Register(protocol.ObjectID, server.Servant(), expose.Options{}); err != nil {
		t.Fatal(err)
	}
	namingtest.Serve(t, d, make(chan struct{}))
	return d
}

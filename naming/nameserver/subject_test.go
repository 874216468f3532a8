package nameserver

import (
	"bytes"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

var ownURI = python.URI{Protocol: "PYRO", Object: protocol.ObjectID, Host: "n1", Port: 9090}

// subject is a name server whose methods a test calls without a network.
type subject struct {
	*Server
	store   *namingtest.Store
	methods map[string]expose.Method
}

// call binds arguments as a daemon does: by position, then by keyword.
func (s *subject) call(t *testing.T, method string, args ...any) (any, error) {
	t.Helper()
	m, ok := s.methods[method]
	if !ok {
		t.Fatalf("no method %s", method)
	}
	var kwargs python.Kwargs
	if n := len(args); n > 0 {
		if k, ok := args[n-1].(python.Kwargs); ok {
			kwargs, args = k, args[:n-1]
		}
	}
	bound := make([]any, len(m.Params))
	for i, p := range m.Params {
		switch value, named := kwargs[p.Name]; {
		case i < len(args):
			bound[i] = args[i]
		case named:
			bound[i] = value
		case p.Optional:
			bound[i] = p.Default
		default:
			t.Fatalf("%s: no argument for %s", method, p.Name)
		}
	}
	result, err := m.Run(t.Context(), bound)
	if l, ok := result.(*listing); ok {
		return l.asMap(t), err
	}
	return result, err
}

func (s *subject) must(t *testing.T, method string, args ...any) any {
	t.Helper()
	v, err := s.call(t, method, args...)
	if err != nil {
		t.Fatalf("%s(%v): %v", method, args, err)
	}
	return v
}

func newSubject() *subject { return newSubjectWith(ServerOptions{URI: ownURI}) }

func newSubjectWith(opts ServerOptions) *subject {
	store := newFakeStore()
	s := &subject{Server: NewServer(store, opts), store: store, methods: map[string]expose.Method{}}
	for _, m := range s.Servant().Methods {
		s.methods[m.Name] = m
	}
	return s
}

// asMap returns a listing as callers see it.  All serializers must send the same.
func (l *listing) asMap(t *testing.T) dict {
	t.Helper()
	d, err := l.MarshalPython()
	if err != nil {
		t.Fatal(err)
	}
	want, err := python.Msgpack{}.AppendValue(nil, d)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := (python.Msgpack{}).AppendValue(nil, l); err != nil || !bytes.Equal(got, want) {
		t.Errorf("msgpack of a listing: got % x, %v, want % x", got, err, want)
	}
	m, ok := python.TextItems(d)
	if !ok {
		t.Fatalf("got %#v, want texts as keys", d)
	}
	return m
}

var uri = namingtest.URI

func newFakeStore() *namingtest.Store { return namingtest.NewStore(Prepare) }

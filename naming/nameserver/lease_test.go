package nameserver

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Programs in other languages grant and renew leases themselves.
func TestLeaseMethods(t *testing.T) {
	t.Parallel()
	s := newSubject()
	id, ok := s.must(t, "grant", int64(10)).(string)
	if !ok || id == "" {
		t.Fatalf("grant: got %v, want an id", id)
	}
	if got := s.must(t, "grant", 2.5, "mine"); got != "mine" {
		t.Errorf("grant with an id: got %v", got)
	}
	s.must(t, "register", "a", uriA, python.Kwargs{"lease": id})
	s.must(t, "join", "g", uriA, python.Kwargs{"lease": "mine"})
	for _, tt := range []struct {
		leases any
		want   []any
	}{
		{id, []any{}}, {"none", []any{"none"}}, {python.Tuple{id, "x", "mine", "y"}, []any{"x", "y"}}, {python.Set{"mine"}, []any{}},
	} {
		if got := s.must(t, "renew", tt.leases); !slices.Equal(got.([]any), tt.want) {
			t.Errorf("renew %v: got %v have ended, want %v", tt.leases, got, tt.want)
		}
	}
	for _, want := range []bool{true, false} {
		if got := s.must(t, "revoke", id); got != want {
			t.Errorf("revoke: got %v, want %t", got, want)
		}
	}
	long := strings.Repeat("x", maxLeaseID+1)
	for _, tt := range []struct {
		method string
		args   []any
		want   error
	}{
		{"grant", []any{0.5}, python.ValueError}, {"grant", []any{int64(1) << 40}, python.TypeError}, {"grant", []any{-1.0}, python.ValueError},
		{"grant", []any{"10"}, python.TypeError}, {"grant", []any{10, long}, python.ValueError}, {"grant", []any{10, 5}, python.TypeError},
		{"renew", []any{nil}, python.TypeError}, {"renew", []any{[]any{1}}, python.TypeError}, {"renew", []any{long}, python.ValueError},
		{"revoke", []any{""}, python.ValueError}, {"register", []any{"b", uriA, false, nil, id}, python.NamingError},
		{"join", []any{"g", uriA, nil, "", 1, "", id}, python.NamingError}, {"join", []any{"g", uriA, nil, "", 1, "", 1}, python.TypeError},
	} {
		if _, err := s.call(t, tt.method, tt.args...); !errors.Is(err, tt.want) {
			t.Errorf("%s%v: got %v, want %v", tt.method, tt.args, err, tt.want)
		}
	}
}

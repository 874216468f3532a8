package expose

import (
	"slices"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// TestBind compares with CPython 3.11 calling a function with these parameters.
func TestBind(t *testing.T) {
	t.Parallel()
	param := func(names ...string) (params []Param) {
		for _, name := range names {
			name, optional := strings.CutSuffix(name, "?")
			params = append(params, Param{Name: name, Optional: optional, Default: "default"})
		}
		return params
	}
	for _, test := range []struct {
		name     string
		params   []Param
		variadic bool
		args     []any
		kwargs   map[string]any
		want     []any
		err      string
	}{
		{name: "nothing", params: param(), want: []any{}},
		{name: "positional", params: param("a", "b"), args: []any{1, 2}, want: []any{1, 2}},
		{name: "keywords", params: param("a", "b"), kwargs: map[string]any{"b": 2, "a": 1}, want: []any{1, 2}},
		{name: "both", params: param("a", "b"), args: []any{1}, kwargs: map[string]any{"b": 2}, want: []any{1, 2}},
		{name: "default", params: param("a", "b?"), args: []any{1}, want: []any{1, "default"}},
		{name: "keyword behind a default", params: param("a", "b?", "c?"), args: []any{1}, kwargs: map[string]any{"c": 3}, want: []any{1, "default", 3}},
		{name: "None is given", params: param("a?"), args: []any{nil}, want: []any{nil}},
		{name: "surplus", params: param("a"), variadic: true, args: []any{1, 2, 3}, want: []any{1, 2, 3}},
		{name: "no surplus", params: param("a?"), variadic: true, want: []any{"default"}},
		{name: "surplus twice", params: param("a"), variadic: true, args: []any{1, 2}, kwargs: map[string]any{"a": 1},
			err: "f() got multiple values for argument 'a'"},

		{name: "one missing", params: param("x"), err: "f() missing 1 required positional argument: 'x'"},
		{name: "two missing", params: param("x", "y"), err: "f() missing 2 required positional arguments: 'x' and 'y'"},
		{name: "three missing", params: param("x", "y", "z"), err: "f() missing 3 required positional arguments: 'x', 'y', and 'z'"},
		{name: "missing without name", params: param("", ""), args: []any{1}, err: "f() missing 1 required positional argument: 'arg2'"},
		{name: "one for none", params: param(), args: []any{1}, err: "f() takes 0 positional arguments but 1 was given"},
		{name: "two for one", params: param("x"), args: []any{1, 2}, err: "f() takes 1 positional argument but 2 were given"},
		{name: "three for two", params: param("x", "y"), args: []any{1, 2, 3}, err: "f() takes 2 positional arguments but 3 were given"},
		{name: "three for one or two", params: param("x", "y?"), args: []any{1, 2, 3}, err: "f() takes from 1 to 2 positional arguments but 3 were given"},
		{name: "unknown keyword", params: param("x"), args: []any{1}, kwargs: map[string]any{"y": 2}, err: "f() got an unexpected keyword argument 'y'"},
		{name: "keyword without name", params: param(""), kwargs: map[string]any{"arg1": 2}, err: "f() got an unexpected keyword argument 'arg1'"},
		{name: "empty keyword", params: param(""), kwargs: map[string]any{"": 2}, err: "f() got an unexpected keyword argument ''"},
		{name: "twice", params: param("x"), args: []any{1}, kwargs: map[string]any{"x": 2}, err: "f() got multiple values for argument 'x'"},
		{name: "keyword before count", params: param("x"), args: []any{1, 2}, kwargs: map[string]any{"y": 2}, err: "f() got an unexpected keyword argument 'y'"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			m := &Method{Name: "f", Params: test.params, Variadic: test.variadic}
			got, err := m.Bind(test.args, test.kwargs)
			if test.err != "" {
				if e, ok := err.(*python.Exception); !ok || e.Class != python.TypeError || e.Text() != test.err {
					t.Fatalf("got %v, %v\nwant TypeError: %s", got, err, test.err)
				}
				return
			}
			if err != nil || !slices.Equal(got, test.want) {
				t.Fatalf("got %v, %v, want %v", got, err, test.want)
			}
		})
	}
}

func TestIsPrivate(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]bool{
		"x": false, "x_": false, "_x": true, "__x": true, "_": true, "__": true, "____": true, "_____": false, "__x__": false,
		"__len__": false, "__iter__": false, "__getitem__": false, "__setitem__": false, "__delitem__": false, "__contains__": false,
		"__call__": true, "__init__": true, "__getattr__": true, "__dict__": false,
	} {
		if got := IsPrivate(name); got != want {
			t.Errorf("%q: got %v, want %v", name, got, want)
		}
	}
	if len(privateDunders) != 42 { // server.py, _private_dunder_methods, of Pyro5 5.17
		t.Errorf("%d names, want 42", len(privateDunders))
	}
}

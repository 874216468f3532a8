package expose_test

import (
	"context"
	"iter"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

type login struct {
	Name string `json:"name"`
	Hash string `json:"-"`
}

type (
	takes[T any]   struct{}
	returns[T any] struct{}
	holds[T any]   struct{ Value T }
)

func (takes[T]) Put(context.Context, T)  {}
func (returns[T]) Get() (v T, err error) { return v, nil }

// session may be registered, and then travels as a proxy.
type session struct {
	Token string `json:"-"`
}

func (*session) Renew() {}

func TestRegistrationRefusesJSONTags(t *testing.T) {
	t.Parallel()
	generated := &expose.Servant{
		Interface: (*interface{ Get() (login, error) })(nil),
		Methods:   []expose.Method{{Name: "get", Func: func(context.Context, []any) (any, error) { return nil, nil }}},
	}
	for name, tt := range map[string]struct {
		object    any
		opts      expose.Options
		isRefused bool
	}{
		"parameter":              {object: takes[login]{}, isRefused: true},
		"nested parameter":       {object: takes[map[string][]holds[*login]]{}, isRefused: true},
		"parameter with methods": {object: takes[*session]{}, isRefused: true},
		"result":                 {object: returns[*login]{}, isRefused: true},
		"item":                   {object: returns[iter.Seq2[login, error]]{}, isRefused: true},
		"attribute":              {&holds[login]{}, expose.Options{Serial: true, Readable: []string{"value"}}, true},
		"generated servant":      {object: generated, isRefused: true},
		"served object":          {object: &session{}},
		"possible proxy":         {object: returns[*session]{}},
		"interface":              {object: returns[any]{}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, err := expose.Describe(tt.object, tt.opts)
			if (err != nil) != tt.isRefused || (err != nil && !strings.Contains(err.Error(), `pyro:"-"`)) {
				t.Errorf("got %v, want a refusal: %t", err, tt.isRefused)
			}
		})
	}
}

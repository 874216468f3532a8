package sidecar

import (
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

func TestSizeOf(t *testing.T) {
	for _, c := range []struct {
		state  any
		values int
	}{
		{nil, 0},
		{map[string]any{"accounts": map[string]any{}, "total": int64(0), "name": ""}, 0},
		{python.Dict{{Key: int64(1), Value: python.Tuple{"a", nil, python.Set{1.5}}}}, 2},
		{[]byte(`{"accounts": {}, "started": 1712.25}`), 1},
		{"no JSON", 7},
	} {
		if got := sizeOf(c.state) - emptySize; got != c.values {
			t.Errorf("%v has %d values, want %d", c.state, got, c.values)
		}
	}
}

package nameserver

import (
	"math/big"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// TestPythonType: error texts name types as Python does, and no type of Go.
func TestPythonType(t *testing.T) {
	t.Parallel()
	for want, v := range map[string]any{
		"NoneType": nil, "int": big.NewInt(1), "str": "", "dict": python.Dict{}, "tuple": python.Tuple{},
		"URI": python.URI{}, "Proxy": python.ProxyState{}, "Order": python.ClassDict{Class: "shop.Order"},
	} {
		if got := python.ClassName(v); got != want {
			t.Errorf("%T: got %q, want %q", v, got, want)
		}
	}
}

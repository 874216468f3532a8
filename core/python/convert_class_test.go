package python_test

import (
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

func TestObjectWithoutAttributesIsNoStruct(t *testing.T) {
	t.Parallel()
	object := python.ClassDict{Class: "shop.Order"}
	var order struct{ Amount int }
	if err := python.Convert(&order, object); err == nil || !strings.Contains(err.Error(), "shop.Order") {
		t.Errorf("got %v, want an error that names the class", err)
	}
	if err := python.Convert(new(struct{}), object); err != nil {
		t.Errorf("a struct without fields: %v", err)
	}
}

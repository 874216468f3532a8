package naming

import (
	"errors"
	"slices"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Compare-and-set, and changes that happen together or not at all.
func TestTransact(t *testing.T) {
	t.Parallel()
	store := newFakeStore()
	n := startNode(t, store)
	c := newClient(t, ClientOptions{}, n.address)
	ctx := t.Context()
	uri := func(object string) python.URI {
		return python.URI{Protocol: "PYRO", Object: object, Host: "h", Port: 1}
	}
	if err := c.Register(ctx, "a", uri("1"), RegisterOptions{}); err != nil {
		t.Fatal(err)
	}
	before, err := c.Lookup(ctx, "a")
	if err != nil || before.Revision == 0 {
		t.Fatalf("lookup: got %+v, %v, want a revision", before, err)
	}
	var tx Transaction
	tx.If("a", before.Revision)
	tx.If("b", 0)
	tx.Register("a", uri("2"), "x")
	tx.Register("b", uri("2"))
	tx.SetTags("b", "z", "y")
	revision, err := c.Transact(ctx, &tx)
	if err != nil {
		t.Fatal(err)
	}
	after, err := c.Lookup(ctx, "b")
	if err != nil || after.Revision != revision || !slices.Equal(after.Tags, []string{"y", "z"}) {
		t.Errorf("got %+v, %v, want revision %d", after, err, revision)
	}
	if _, err := c.Transact(ctx, &tx); !errors.Is(err, ErrConflict) {
		t.Errorf("again: got %v, want %v", err, ErrConflict)
	}
	undone := Transaction{}
	undone.Remove("a")
	undone.SetTags("none")
	if _, err := c.Transact(ctx, &undone); !errors.Is(err, ErrUnknownName) {
		t.Errorf("a step that is refused: got %v, want %v", err, ErrUnknownName)
	}
	group := Transaction{}
	group.Register("m", uri("m"), "group:a")
	if _, err := c.Transact(ctx, &group); !errors.Is(err, python.NamingError) {
		t.Errorf("a group with the name of an object: got %v, want a NamingError", err)
	}
	if _, err := c.Lookup(ctx, "a"); err != nil {
		t.Errorf("a was removed although the transaction failed: %v", err)
	}
	if _, err := c.Transact(ctx, &Transaction{}); err != nil {
		t.Errorf("an empty transaction: %v", err)
	}
}

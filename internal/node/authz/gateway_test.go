package authz

import (
	"testing"

	"github.com/pyro-cluster/pyro-cluster/acl"
)

func TestAuthorize(t *testing.T) {
	t.Parallel()
	guard := acl.NewGuard(func() (string, uint64) {
		return `rules:
  - who: anyone
    may: ["lookup:http.*", "call:http.shop.*"]
  - who: joe
    may: [lookup, register, "call:http.bank.balance"]
    may not: "register:http.bank"
  - who: ann
    may: admin
`, 1
	}, acl.GuardOptions{})
	authorize := Authorize(guard)
	for _, tt := range []struct {
		who, object, method string
		may                 bool
	}{
		{"", "http.shop", "order", true},
		{"", "http.bank", "balance", false},
		{"", "http.bank", "$meta", true},
		{"", "bank", "$meta", false},
		{"", "Pyro.NameServer", "list", false}, // which would show all names
		{"joe", "http.bank", "balance", true},
		{"joe", "http.bank", "deposit", false},
		{"joe", "Pyro.NameServer", "list", true},
		{"joe", "Pyro.NameServer", "register", false}, // one name is not his
		{"joe", "Pyro.NameServer", "transact", false},
		{"joe", "Pyro.EventService", "publish", false},
		{"ann", "Pyro.NameServer", "transact", true},
		{"ann", "http.bank", "balance", false},
	} {
		ctx := acl.WithCaller(t.Context(), acl.Caller{Name: tt.who, Address: "10.0.0.7:43078"})
		if err := authorize(ctx, tt.object, tt.method); (err == nil) != tt.may {
			t.Errorf("%q, %s of %s: got %v, want allowed: %v", tt.who, tt.method, tt.object, err, tt.may)
		}
	}
}

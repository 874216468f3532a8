package authn

import (
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

func TestVouchers(t *testing.T) {
	const audience = "PYRO:shop@127.0.0.1:7000"
	uri, err := python.ParseURI(audience)
	if err != nil {
		t.Fatal(err)
	}
	v := NewVouchers()
	_, voucher, _ := strings.Cut(v.Issue("n1", "RSmith, Joe")(uri), " ")
	refused := func(what string, a naming.Authentication) {
		t.Helper()
		if a.Refusal == "" || a.Verified {
			t.Errorf("%s: %+v", what, a)
		}
	}
	for i := range voucher {
		refused("truncated", v.Verify(voucher[:i], audience, false))
	}
	refused("another server", v.Verify(voucher, audience+"1", false))
	refused("another node", NewVouchers().Verify(voucher, audience, false))
	refused("another caller", v.Verify(strings.Replace(voucher, "RSmith", "LSmith", 1), audience, false))
	if got := v.Verify(voucher, audience, false); got != (naming.Authentication{Verified: true, Forwarded: true, Name: "Smith, Joe"}) {
		t.Errorf("got %+v", got)
	}
	if got := v.Verify(voucher, audience, true); !got.Verified {
		t.Errorf("a late check of a used voucher: got %+v", got)
	}
	refused("a late check for another server", v.Verify(voucher, audience+"1", true))
	refused("replayed", v.Verify(voucher, audience, false))
}

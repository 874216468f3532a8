package main

import (
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

func TestErrorKeepsArguments(t *testing.T) {
	t.Parallel()
	ns := "--ns=" + servertest.Start(t, 1).Addrs()[0]
	const name = "shop: core: orders"
	if r := cli(t, "ns", "lookup", name, ns); !strings.Contains(r.stderr, name) {
		t.Errorf("got %+v, want an error that has the name %q", r, name)
	}
}

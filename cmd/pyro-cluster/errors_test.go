package main

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

func TestWithoutPackageNames(t *testing.T) {
	t.Parallel()
	for want, err := range map[string]error{
		"read reply h:1: closed":             errors.New("core: read reply h:1: core: closed"),
		"no answer from events: refused":     errors.New("no answer from events: refused"),
		"unknown name: cluster":              errors.New("naming: unknown name: cluster"),
		"call add: ValueError: events: none": fmt.Errorf("failover: call add: %w", python.ValueError.New("events: none")),
	} {
		if got := withoutPackageNames(err); got.Error() != want || !errors.Is(got, err) {
			t.Errorf("%v: got %q, want %q", err, got, want)
		}
	}
}

func TestErrorKeepsArguments(t *testing.T) {
	t.Parallel()
	ns := "--ns=" + servertest.Start(t, 1).Addrs()[0]
	const name = "shop: core: orders"
	if r := cli(t, "ns", "lookup", name, ns); !strings.Contains(r.stderr, name) {
		t.Errorf("got %+v, want an error that has the name %q", r, name)
	}
}

package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

func TestDrain(t *testing.T) {
	t.Parallel()
	c := servertest.Start(t, 2)
	leader, other := c.Leader(), c.Nodes()[0]
	if other == leader {
		other = c.Nodes()[1]
	}
	ns := "--ns=" + strings.Join(c.Addrs(), ",")
	// On a busy machine the other node may be without a leader for a moment.
	drain := func() string { return cli(t, "cluster", "drain", leader.Name(), ns).stdout }
	eventually(t, "drain", "drained "+leader.Name()+"\n", drain)
	eventually(t, "drain again", "drained "+leader.Name()+"\n", drain)
	readiness := func() string { return fetch(t, "http://"+leader.HTTPAddr()+"/readyz") }
	if got := readiness(); !strings.HasPrefix(got, "503 not ready: drained by ") {
		t.Errorf("readyz of a drained node: got %q", got)
	}
	eventually(t, "the leader", other.Name(), func() string { return c.Leader().Name() })
	if r := cli(t, "cluster", "drain", "node9", ns); r.code != exitNotFound {
		t.Errorf("an unknown node: got %+v", r)
	}
	eventually(t, "drain of the last node", "1 true", func() string {
		r := cli(t, "cluster", "drain", other.Name(), ns)
		if r.code == exitOK { // it was not ready just then
			must(t, "cluster", "undrain", other.Name(), ns)
		}
		return fmt.Sprint(r.code, strings.Contains(r.stderr, "no other node is ready"))
	})
	must(t, "cluster", "undrain", leader.Server().ID(), ns)
	eventually(t, "readyz after undrain", "200 ok\n", readiness)
}

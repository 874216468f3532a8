package main

import (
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
	refused := func(n *servertest.Node) {
		t.Helper()
		if r := cli(t, "cluster", "drain", n.Name(), ns); r.code != exitFailed || !strings.Contains(r.stderr, "no other node is ready") {
			t.Errorf("drain of the last node: got %+v", r)
		}
	}
	refused(other)
	must(t, "cluster", "undrain", leader.Server().ID(), ns)
	eventually(t, "readyz after undrain", "200 ok\n", readiness)

	// A node is the last one also while it is not ready itself, as during an election.
	other.Kill()
	eventually(t, "readyz without a quorum", "503", func() string { return readiness()[:3] })
	refused(leader)
}

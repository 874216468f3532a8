package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
	"github.com/pyro-cluster/pyro-cluster/server"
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
	if r := cli(t, "cluster", "drain", "node9", ns); r.code != env.ExitNotFound {
		t.Errorf("an unknown node: got %+v", r)
	}
	refused := func(n *servertest.Node) {
		t.Helper()
		if r := cli(t, "cluster", "drain", n.Name(), ns); r.code != env.ExitFailed || !strings.Contains(r.stderr, "no other node is ready") {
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

func TestUndrainBesideSilentNode(t *testing.T) {
	t.Parallel()
	c := servertest.Start(t, 1)
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	name := c.Leader().Name()
	if got := must(t, "cluster", "undrain", name, "--ns", c.Addrs()[0]+","+silent.Addr().String()); got != "undrained "+name {
		t.Errorf("got %q", got)
	}
}

func TestConcurrentDrains(t *testing.T) {
	t.Parallel()
	c := servertest.Start(t, 2)
	// Both requests go to the first node, which forwards one.
	call := func(method string, i int) error {
		return callAdmin(t.Context(), c.Addrs()[0], core.ProxyOptions{}, method, c.Nodes()[i].Server().ID())
	}
	for range 20 {
		first := make(chan error)
		go func() { first <- call("drain", 0) }()
		if errors.Join(call("drain", 1), <-first) == nil {
			t.Fatal("both nodes were drained")
		}
		if err := errors.Join(call("undrain", 0), call("undrain", 1)); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "a forwarded drain", "<nil>", func() string { return fmt.Sprint(call("drain", 1)) })
	if got := fetch(t, "http://"+c.Nodes()[1].HTTPAddr()+"/readyz"); !strings.Contains(got, diagnosis.Drained) {
		t.Errorf("readyz: got %q", got)
	}
}

func TestShutdownWaitsForQuorum(t *testing.T) {
	t.Parallel()
	c := servertest.Start(t, 3, func(_ int, cfg *server.Config) { cfg.QuorumWait = time.Hour })
	down, held := c.Nodes()[0], c.Nodes()[2]
	down.Stop()
	var stopping sync.WaitGroup
	stopping.Go(held.Stop)
	eventually(t, "readyz", "503 not ready: "+diagnosis.AwaitsQuorum+"\n", func() string { return fetch(t, "http://"+held.HTTPAddr()+"/readyz") })
	must(t, "ns", "register", "x", "PYRO:x@localhost:1", "--ns", c.Addrs()[1])
	down.Restart()
	stopping.Wait()
}

func TestUndrainThroughSlowTunnel(t *testing.T) {
	t.Parallel()
	tier.Long(t)
	c := servertest.Start(t, 1)
	tunnel, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer tunnel.Close()
	forward := func(client net.Conn) {
		defer client.Close()
		time.Sleep(viewsTimeout + time.Second)
		if node, err := net.Dial("tcp", c.Addrs()[0]); err == nil {
			defer node.Close()
			go io.Copy(client, node)
			io.Copy(node, client)
		}
	}
	go func() {
		for client, err := tunnel.Accept(); err == nil; client, err = tunnel.Accept() {
			go forward(client)
		}
	}()
	must(t, "cluster", "undrain", c.Leader().Name(), "--ns", tunnel.Addr().String(), "--timeout", "1m")
}

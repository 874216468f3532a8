package nodelist

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
)

// cluster answers for all of its nodes.
type cluster struct {
	name  string
	hosts atomic.Pointer[[]string]
}

func (c *cluster) set(hosts ...string) { c.hosts.Store(&hosts) }

func (c *cluster) Nodes() (nodes []map[string]string) {
	for _, host := range *c.hosts.Load() {
		nodes = append(nodes, map[string]string{"id": c.name + host, "pyro": host + ":9090", "role": "voter"})
	}
	return nodes
}

func (c *cluster) start(t *testing.T, network *simnet.Network, host string) (stop func() error) {
	ln, err := network.Start(host).Listen(t.Context(), host+":9090")
	if err != nil {
		t.Fatal(err)
	}
	d, err := core.NewDaemon(ln, core.DaemonOptions{})
	if err == nil {
		_, err = d.Register(clusterID, c, expose.Options{})
	}
	if err != nil {
		t.Fatal(err)
	}
	go d.Serve(t.Context())
	return d.Close
}

func TestFollowsOwnCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) })
		const first, second, third, foreign, unreachable = "127.0.1.1", "127.0.1.2", "127.0.1.3", "127.0.1.4", "127.0.1.5"
		network := simnet.New(1, time.Millisecond)
		ours, theirs := &cluster{name: "ours"}, &cluster{name: "theirs"}
		ours.set(first, second, foreign, unreachable)
		theirs.set(foreign)
		stop := ours.start(t, network, first)
		ours.start(t, network, second)
		ours.start(t, network, third)
		theirs.start(t, network, foreign)
		l := New([]python.URI{{Protocol: "PYRO", Host: first, Port: 9090}}, core.ProxyOptions{Dial: network.Start("127.0.2.1").Dial})
		defer l.Close()
		want := func(preferred string, hosts ...string) {
			t.Helper()
			g, _ := l.Group(t.Context(), "object")
			if !slices.EqualFunc(g.Members, hosts, func(m failover.Member, host string) bool {
				return m.URI.Host == host && m.URI.Object == "object" && m.Alive == (host == preferred)
			}) {
				t.Errorf("got %v, want %v", g.Members, hosts)
			}
		}
		time.Sleep(2 * pollPeriod)
		want(first, first, second)
		time.Sleep(time.Hour)
		stop()
		ours.set(third)
		time.Sleep(2 * pollPeriod)
		want(third, first, third)
	})
}

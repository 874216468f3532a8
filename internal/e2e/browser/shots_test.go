//go:build browser && shots

package browser

import (
	"context"
	"fmt"
	"testing"
	"time"
)

// maxShot is how large a screenshot may be.
const maxShot = 150 << 10

// TestShots takes the screenshots of docs/operate/monitoring.md, from a cluster that has lost a node
// and a server.
func TestShots(t *testing.T) {
	c := cluster(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for i := range c.Size() { // all nodes are started with the same flags, which cannot name them
		if err := c.Kill(i); err != nil {
			t.Fatal(err)
		}
		c.Flags = []string{"--name", fmt.Sprint("node", i+1)}
		if err := c.Launch(i); err != nil {
			t.Fatal(err)
		}
		if err := c.AwaitReady(ctx, i); err != nil {
			t.Fatal(err)
		}
	}
	names, topics := furnish(t, c)
	if _, err := topics.RemoveTopic(t.Context(), "orders"); err != nil { // its group has no worker, which would be a note
		t.Fatal(err)
	}
	for range 4 {
		traffic(t, c, names)
	}
	browser, base := launch(t), pageOf(t, c.Addresses()[0])
	var x *tab
	show := func(l look, path string) {
		t.Helper()
		x = open(t, browser, base, l)
		x.visit(path)
	}
	save := func(name string) {
		t.Helper()
		if n := x.save("../../../docs", name); n > maxShot {
			t.Errorf("the screenshot %s has %d bytes, want at most %d", name, n, maxShot)
		}
	}

	// The bank has an outage, so that the history has something to show.
	bank := startBank(t, c)
	show(desk, "/services")
	x.await(waitTimeout, "#service-bank", "1 of 1")
	if err := bank.End(killed); err != nil {
		t.Fatal(err)
	}
	x.visit("/")
	x.await(time.Minute, "#lately", "so far")
	x.shot("history-of-an-outage")
	time.Sleep(20 * time.Second)
	serve(t, c, "shop.kiosk")
	for range 3 {
		startBank(t, c)
	}
	x.visit("/services")
	x.await(time.Minute, "#service-bank", "3 of 3")

	time.Sleep(2 * time.Minute) // the charts need something to show
	show(look{width: 1100, height: 820}, "/name?name=shop.till")
	x.await(waitTimeout, "#charts", "Latency")
	save("console-name")

	show(look{width: 1100, height: 965}, "/")
	x.signInByLink(c)
	furnishJobs(t, c, topics, x)
	time.Sleep(8 * time.Second)
	save("console-group")

	if err := c.Kill(2); err != nil {
		t.Fatal(err)
	}
	x.click("#person button")
	x.await(waitTimeout, "#person", "Sign in")
	show(look{width: 1100, height: 860}, "/")
	x.await(waitTimeout, "#verdict", "node3 is unreachable")
	save("console-cluster")

	// These are for people who look at the design: the pages without a quorum.
	if err := c.Kill(1); err != nil {
		t.Fatal(err)
	}
	for name, path := range map[string]string{"cluster": "/", "group": groupPath, "name": "/name?name=shop.till", "topic": "/topic?name=reports"} {
		show(look{width: 1100, height: 1200}, path)
		x.await(waitTimeout, "#alone", "no quorum")
		x.shot("no-quorum-" + name)
	}
}

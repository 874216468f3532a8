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

// TestShots takes the screenshots of docs/console.md, from a cluster that has lost a node and a
// server.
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
	names, _ := furnish(t, c)
	for range 4 {
		traffic(t, c, names)
	}
	browser := launch(t)
	x := open(t, browser, pageOf(t, c.Addresses()[0]), look{width: 1100, height: 760})
	save := func(name string) {
		t.Helper()
		if n := x.save("../../../docs", name); n > maxShot {
			t.Errorf("the screenshot %s has %d bytes, want at most %d", name, n, maxShot)
		}
	}
	x.visit("/name?name=shop.till")
	x.await(patience, "#about", "total")
	save("console-name")
	serve(t, c, "shop.kiosk")
	for range 3 {
		startBank(t, c)
	}
	x = open(t, browser, x.base, look{width: 1100, height: 440})
	x.visit("/services")
	x.await(patience, "#service-bank", "3 of 3")
	save("console-services")
	x = open(t, browser, x.base, look{width: 1100, height: 760})
	time.Sleep(time.Minute) // the charts need something to show
	if err := c.Kill(2); err != nil {
		t.Fatal(err)
	}
	x.visit("/")
	x.await(patience, "#verdict", "node3 is unreachable")
	save("console-cluster")
	time.Sleep(20 * time.Second)
	x = open(t, browser, x.base, look{width: 1100, height: 585, dark: true})
	x.visit("/calls")
	x.await(patience, "#marks", "node3 is unreachable")
	save("console-calls")
}

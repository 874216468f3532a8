//go:build browser

package browser

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/spawn"
)

// startBank starts a replica of the README's Python bank.
func startBank(t *testing.T, c *spawn.Cluster) *spawn.Process {
	t.Helper()
	cmd := exec.Command(e2e.Python(t), e2e.Path("examples/python/bank.py"))
	cmd.Env = append(os.Environ(), "PCLUSTER_NS="+strings.Join(c.Addresses(), ","))
	p, err := spawn.Start("bank", cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.End(killed) })
	return p
}

// TestFailingServices watches a replicated object fail, and searches within the filter.
func TestFailingServices(t *testing.T) {
	c := cluster(t, 3)
	furnish(t, c)
	bank, browser := startBank(t, c), launch(t)
	var x *tab
	for _, address := range c.Addresses() { // the leader and both followers
		x = open(t, browser, pageOf(t, address), desk)
		x.visit("/services")
		x.await(patience, "#service-bank:has(.ok)", "replicated (Python)")
	}
	x.click(`a[href="/services?health=failing"]`)
	x.await(patience, "#services:not(:has(#service-bank))", "shop.till")
	if err := bank.End(killed); err != nil {
		t.Fatal(err)
	}
	x.await(patience, "#service-bank .bad", "down")
	x.shot("failing")
	x.shortcut("/")
	x.press("bank")
	x.await(patience, ".choice [aria-current]", "Failing (1)")
	x.click("#service-bank a")
	x.await(patience, "h1", "bank")
	x.clean()
}

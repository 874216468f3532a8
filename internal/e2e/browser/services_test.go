//go:build browser

package browser

import (
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/naming"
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
		x.await(waitTimeout, "#service-bank:has(.ok)", "replicated (Python)")
	}
	x.click(`a[href="/services?health=failing"]`)
	x.await(waitTimeout, "#services:not(:has(#service-bank))", "shop.till")
	if err := bank.End(killed); err != nil {
		t.Fatal(err)
	}
	x.await(waitTimeout, "#service-bank .bad", "down")
	x.shot("failing")
	x.shortcut("/")
	x.press("bank")
	x.await(waitTimeout, ".choice [aria-current]", "Failing (1)")
	x.click("#service-bank a")
	x.await(waitTimeout, "h1", "bank")
	x.clean()
}

// TestOutageAndWarning shows an operator who is signed in a service that is gone, beside a node that is down.
func TestOutageAndWarning(t *testing.T) {
	c := cluster(t, 3)
	names, err := naming.NewClient(c.Addresses()[:1], naming.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer names.Close()
	node, err := python.ParseURI("PYRO:" + naming.ObjectID + "@" + c.Addresses()[0]) // any object will do as a member
	if err != nil {
		t.Fatal(err)
	}
	member, err := names.Join(t.Context(), "shop.orders", node, naming.JoinOptions{})
	if err == nil {
		_, err = names.Leave(t.Context(), "shop.orders", member)
	}
	if err != nil {
		t.Fatal(err)
	}

	x := open(t, launch(t), pageOf(t, c.Addresses()[0]), look{width: 1280, height: 800})
	x.signInByLink(c)
	if err := c.Kill(2); err != nil {
		t.Fatal(err)
	}
	x.await(waitTimeout, "#verdict.warn li.warn", "unreachable")

	// The warning becomes an outage once clients have asked for the ended group for a while.
	var asking sync.WaitGroup
	t.Cleanup(asking.Wait)
	asking.Go(func() {
		for deadline.Sleep(t.Context(), time.Second) {
			names.Lookup(t.Context(), "shop.orders")
		}
	})
	x.await(time.Minute, "#verdict.bad li.bad", "shop.orders")
	x.await(waitTimeout, "#verdict.bad li.warn", "unreachable")
	x.shot("outage")
	x.visit("/services")
	x.await(waitTimeout, "#services .bad", "down")
	x.shot("outage-services")
	x.click("#services a")
	x.await(waitTimeout, "#service-verdict", "clients still ask")
	x.shot("outage-name")
	x.visit("/calls")
	x.await(waitTimeout, "#busiest", "Busiest")
	x.shot("outage-calls")
}

// TestOutageLasts ends the only server of a replicated object, and watches until its lease has ended.
func TestOutageLasts(t *testing.T) {
	browser := launch(t)
	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP, syscall.SIGTERM} {
		t.Run(signal.String(), func(t *testing.T) {
			t.Parallel()
			c := cluster(t, 1)
			bank, x := startBank(t, c), open(t, browser, pageOf(t, c.Addresses()[0]), desk)
			x.visit("/services")
			x.setHidden(false)
			x.await(time.Minute, "#service-bank", "1 of 1")
			x.visit("/")
			x.setHidden(false)
			if err := bank.Signal(signal); err != nil {
				t.Fatal(err)
			}
			x.await(time.Minute, "#health", "Outage")
			x.note(`!document.getElementById("health").textContent.includes("Outage")`)
			x.await(time.Minute, "#verdict", "its group has no members")
			x.await(waitTimeout, "#lately", "so far")
			if eval[bool](x, "window.noted > 0") || strings.Count(x.text("#lately"), "Outage") != 1 {
				t.Errorf("want one outage without a gap\nthe page has\n%s", x.text("body"))
			}
			x.visit("/name?name=bank")
			x.await(waitTimeout, "#service-verdict.bad", "Start one")
			x.shot("dead-service")
		})
	}
}

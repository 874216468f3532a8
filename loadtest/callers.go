package loadtest

import (
	"context"
	"math"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/openfiles"
)

// maxCallers is the practical limit for one machine.
const maxCallers = 65_536

// The bounds of the default of --callers.
const (
	// fewCallers are those of a closed loop.  They fit into the 80 threads of a stock server.
	fewCallers = 64
	// mostGoCallers is half of the calls in flight that a server admits by default.
	mostGoCallers = 5000
	// mostPythonCallers is for each Python process, which starts a thread when it finds no idle one.  A thread
	// that waits for the GIL wakes 200 times a second, so a thousand of them starve the nodes on a small machine.
	mostPythonCallers = 250
	// filesPerCaller covers a connection, its two sockets in the proxy for network faults, and an idle one.
	filesPerCaller = 4
)

// fitCallers sets Callers to what the steps of the load need, unless the user has given a number.
func (c *Config) fitCallers() {
	if !c.hasDefaultCallers {
		return
	}
	var highest float64
	for _, step := range c.offeredSteps() {
		highest = max(highest, step.Rate)
	}
	c.Callers = c.callersFor(highest, openfiles.Current())
}

// callersFor returns how many callers keep up a rate even if every call hangs until its timeout, as far as the
// limits allow.
func (c *Config) callersFor(rate float64, files openfiles.Limit) int {
	const margin = 1.1 // a call ends a little after its timeout
	most := mostGoCallers
	switch {
	case c.replicated(): // the counter's state has an entry for each caller, so more callers would slow it down
		most = fewCallers
	case slices.Contains(c.Baseline, baselinePyro5):
		most = fewCallers
	case c.hasScript() || c.pythonClients():
		most = min(most, mostPythonCallers*max(c.Processes, 1))
	}
	if files > 0 {
		most = min(most, int(files)/filesPerCaller)
	}
	return max(int(min(math.Round(margin*rate*c.Timeout.Seconds()), float64(most))), fewCallers)
}

// spareStockServers lowers the default of --callers if a member does not confirm that it has room for more
// connections.  A stock server has a thread for each, and would refuse the calls that pile up in a stall.
func (t *target) spareStockServers(ctx context.Context) error {
	c := t.cfg
	if !c.hasDefaultCallers || c.Callers == fewCallers {
		return nil
	}
	members, err := t.members(ctx)
	if err != nil {
		return err
	}
	stock := selectMembers(ctx, members, func(ctx context.Context, m failover.Member) bool {
		proxy := core.NewProxy(m.URI, c.object())
		defer proxy.Close()
		hasRoom, err := proxy.CheckHealth(ctx, m.URI.Object)
		return err == nil && !hasRoom
	})
	if len(stock) > 0 {
		c.Callers = fewCallers
	}
	return nil
}

package loadtest

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/openfiles"
	"github.com/pyro-cluster/pyro-cluster/naming"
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

// spareStockServers notes whether a server does not confirm that it has room for more connections, and then lowers
// the default of --callers.  A stock server has a thread for each, and would refuse the calls that pile up in a stall.
func (r *run) spareStockServers(ctx context.Context) error {
	c := r.cfg
	if len(c.steps) == 0 { // a closed loop has few callers, and never needs more
		return nil
	}
	if c.ViaRouter && !c.hasDefaultCallers { // mere advice is no reason to bypass the router
		return nil
	}
	servers, opts, err := r.calledServers(ctx)
	if err != nil {
		return err
	}
	stock := selectMembers(ctx, servers, func(ctx context.Context, m failover.Member) bool {
		proxy := core.NewProxy(m.URI, opts)
		defer proxy.Close()
		hasRoom, err := proxy.CheckHealth(ctx, m.URI.Object)
		return err == nil && !hasRoom
	})
	r.hasStockServers = len(stock) > 0
	if r.hasStockServers && c.hasDefaultCallers {
		c.Callers = max(fewCallers, c.Processes)
	}
	return nil
}

// calledServers returns the servers that the load may call, as far as they are known, and how to reach them.
func (r *run) calledServers(ctx context.Context) ([]failover.Member, core.ProxyOptions, error) {
	c := r.cfg
	switch {
	case c.hasScript() && r.testbed != nil:
		servers, err := r.testbed.registeredServers(ctx)
		return servers, r.testbed.proxy, err
	case c.hasScript() && c.Target == "":
		return nil, core.ProxyOptions{}, nil
	}
	members, err := r.target.members(ctx)
	return members, c.object(), err
}

// registeredServers returns one object at each address that the spawned nodes have a name for.
func (w *testbed) registeredServers(ctx context.Context) ([]failover.Member, error) {
	ctx, cancel := context.WithTimeout(ctx, serviceTimeout)
	defer cancel()
	entries, err := w.names.List(ctx, naming.Query{})
	if err != nil {
		return nil, fmt.Errorf("list the servers of the programs: %w", err)
	}
	servers := map[string]failover.Member{}
	for _, entry := range entries {
		_, address := entry.URI.Address()
		if entry.URI.Protocol == "PYRO" && !slices.Contains(w.nodes.Addresses(), address) {
			servers[address] = failover.Member{URI: entry.URI}
		}
	}
	return slices.Collect(maps.Values(servers)), nil
}

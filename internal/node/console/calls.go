package console

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/naming"
)

// maxClients is how many clients are shown.
const maxClients = 20

// callsPage shows the node's traffic.
type callsPage struct {
	Short       bool // show only the last five minutes
	Charts      []*chart
	Rows        []row // the charts as a table
	Marks       []Mark
	Busiest     []busyMethod
	Since       time.Time // start of the period that Busiest covers
	Connections int
	Clients     []naming.ClientInfo // nil if the user lacks the permission
	MoreClients int
}

func (p *Page) showCalls(w http.ResponseWriter, r *http.Request) {
	f := p.frame(r, "Calls", "calls")
	c := &callsPage{Short: r.URL.Query().Get("span") != "30m"}
	length := span
	if c.Short {
		length = 5 * time.Minute
	}
	// Limit the charts to the node's uptime.
	b := p.traffic.bins(time.Now(), min(length, time.Since(p.started).Truncate(time.Minute)+time.Minute))
	c.Marks = p.visible(r.Context(), p.watch.marks.since(b.begin), 20)
	c.Charts, c.Rows = append(c.Charts, b.rates()), b.rows()
	for _, x := range []*chart{b.latencies("Latency", b.answered), b.latencies("Latency of forwarded calls", b.passed)} {
		if x != nil {
			c.Charts = append(c.Charts, x)
		}
	}
	for _, x := range c.Charts {
		x.mark(&b.axis, c.Marks)
	}
	c.Busiest, c.Since = p.traffic.busiest()
	c.Busiest = slices.DeleteFunc(c.Busiest, func(m busyMethod) bool {
		return !strings.HasPrefix(m.Object, "Pyro.") && !p.allows(r.Context(), "lookup", m.Object)
	})
	_, c.Connections = p.traffic.now()
	if p.opts.Clients != nil && p.allows(r.Context(), "lookup", "*") {
		clients := p.opts.Clients()
		slices.SortFunc(clients, func(a, b naming.ClientInfo) int {
			return cmp.Or(cmp.Compare(b.Calls, a.Calls), cmp.Compare(b.Connections, a.Connections), cmp.Compare(a.String(), b.String()))
		})
		c.Clients = clients[:min(len(clients), maxClients)]
		c.MoreClients = len(clients) - len(c.Clients)
	}
	f.Page = c
	p.show(w, http.StatusOK, "calls.html", f)
}

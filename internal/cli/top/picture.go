package top

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/naming"

	"github.com/pyro-cluster/pyro-cluster/internal/node/longpoll"
)

// picture is the activity of all servers between two polls.
type picture struct {
	At      time.Time   `json:"at"`
	Servers []serverRow `json:"servers"`
	Methods []methodRow `json:"methods"`
	Clients []clientRow `json:"clients"`
	// ClientsTrouble is the error that left the list of clients incomplete, or empty.
	ClientsTrouble string `json:"clients_trouble"`
	// Members has the statistics that group members report to the nodes.  MembersTrouble is the
	// error if they could not be read.
	Members        []naming.MemberStats `json:"members"`
	MembersTrouble string               `json:"members_trouble"`
}

// serverRow is a node, or another server with metrics.
type serverRow struct {
	Name    string  `json:"name"`
	Address string  `json:"address"`
	Role    string  `json:"role"`
	Trouble string  `json:"trouble"` // the polling error, or empty
	Clients int     `json:"clients"` // number of connected clients
	Calls   float64 `json:"calls_per_second"`
	Failed  float64 `json:"failed_per_second"`
	CPU     float64 `json:"cpu_percent"` // 100 means one full processor
	Memory  int64   `json:"memory_bytes"`
}

// clientRow is a client of the nodes.
type clientRow struct {
	Client      string  `json:"client"` // name or host
	Connections int     `json:"connections"`
	Calls       float64 `json:"calls_per_second"`
}

// methodRow is a method, or an object with all of its methods, on all servers together.
type methodRow struct {
	Object   string  `json:"object"`
	Method   string  `json:"method"`
	Calls    float64 `json:"calls_per_second"`
	Failed   float64 `json:"failed_per_second"`
	Mean     float64 `json:"mean_ms"`
	P99      float64 `json:"p99_ms"`
	Running  float64 `json:"running"` // calls under way at a time, on average
	Received float64 `json:"received_bytes_per_second"`
	Sent     float64 `json:"sent_bytes_per_second"`
}

// looked is the result of polling one server: its metrics, or an error.
type looked struct {
	server
	*scraped
	err error

	clients    []naming.ClientInfo
	clientsErr error

	members    []naming.MemberStats // cluster-wide statistics; set only for the first server
	membersErr error
}

// options say what a picture shows.
type options struct {
	waiting  bool // include long polls
	byObject bool // one row for all methods of an object
	byClient bool // show clients instead of methods
	sort     order
}

// compare computes the activity between two polls.  Servers that are new, or did not answer, have no
// figures yet.
func compare(before, now []looked, o options) picture {
	p := picture{At: time.Now(), Servers: []serverRow{}, Methods: []methodRow{}, Clients: []clientRow{}, Members: []naming.MemberStats{}}
	methods := map[method]*counts{} // rates per second
	for _, s := range now {
		p.Members = append(p.Members, worstFirst(s.members)...)
		if s.membersErr != nil {
			p.MembersTrouble = s.membersErr.Error()
		}
		row := serverRow{Name: s.name, Address: s.address, Role: s.role}
		if s.err != nil {
			row.Trouble = s.err.Error()
			p.Servers = append(p.Servers, row)
			continue
		}
		row.Clients, row.Memory = int(s.opened-s.closed), int64(s.memory)
		if i := slices.IndexFunc(before, func(b looked) bool { return b.isSame(s.server) && b.err == nil }); i >= 0 {
			old, seconds := before[i], s.at.Sub(before[i].at).Seconds()
			row.CPU = 100 * since(s.cpu, old.cpu) / seconds
			for m, c := range s.methods {
				if longpoll.Is(m.object, m.name) && !o.waiting {
					continue
				}
				c := c.less(old.methods[m], seconds)
				row.Calls, row.Failed = row.Calls+c.calls, row.Failed+c.failed
				if o.byObject {
					m.name = ""
				}
				if methods[m] == nil {
					methods[m] = &counts{within: map[float64]float64{}}
				}
				methods[m].add(c)
			}
		}
		p.Servers = append(p.Servers, row)
	}
	for m, c := range methods {
		if c.calls > 0 {
			p.Methods = append(p.Methods, methodRow{
				Object: m.object, Method: m.name, Calls: c.calls, Failed: c.failed, Mean: 1000 * c.seconds / c.calls, P99: 1000 * c.quantile(.99),
				Running: c.seconds, Received: c.received, Sent: c.sent,
			})
		}
	}
	p.compareClients(before, now)
	slices.SortFunc(p.Methods, func(a, b methodRow) int {
		return cmp.Or(cmp.Compare(o.sort.of(&b), o.sort.of(&a)), cmp.Compare(a.Object, b.Object), cmp.Compare(a.Method, b.Method))
	})
	return p
}

// compareClients adds up what each client does at all nodes.
func (p *picture) compareClients(before, now []looked) {
	rows := map[string]*clientRow{}
	for _, s := range now {
		if s.clientsErr != nil {
			p.ClientsTrouble = s.clientsErr.Error()
		}
		i := slices.IndexFunc(before, func(b looked) bool { return b.isSame(s.server) && b.err == nil && b.clients != nil })
		for _, c := range s.clients {
			r := rows[c.String()]
			if r == nil {
				r = &clientRow{Client: c.String()}
				rows[c.String()] = r
			}
			r.Connections += c.Connections
			if i < 0 || s.err != nil {
				continue
			}
			calls := uint64(0)
			for _, old := range before[i].clients {
				if old.Name == c.Name && old.Host == c.Host {
					calls = old.Calls
				}
			}
			r.Calls += since(float64(c.Calls), float64(calls)) / s.at.Sub(before[i].at).Seconds()
		}
	}
	for _, r := range rows {
		p.Clients = append(p.Clients, *r)
	}
	slices.SortFunc(p.Clients, func(a, b clientRow) int {
		return cmp.Or(cmp.Compare(b.Calls, a.Calls), cmp.Compare(b.Connections, a.Connections), cmp.Compare(a.Client, b.Client))
	})
}

// since returns the increase of a counter.  A smaller value means that its server has restarted.
func since(now, before float64) float64 {
	if now < before {
		return now
	}
	return now - before
}

// less returns the increase since before, divided by seconds.  before may be nil.
func (c *counts) less(before *counts, seconds float64) *counts {
	if before == nil || c.calls < before.calls {
		before = &counts{}
	}
	d := &counts{
		calls: since(c.calls, before.calls) / seconds, failed: since(c.failed, before.failed) / seconds, seconds: since(c.seconds, before.seconds) / seconds,
		sent: since(c.sent, before.sent) / seconds, received: since(c.received, before.received) / seconds, within: map[float64]float64{},
	}
	for upTo, n := range c.within {
		d.within[upTo] = since(n, before.within[upTo]) / seconds
	}
	return d
}

func (c *counts) add(d *counts) {
	c.calls, c.failed, c.seconds = c.calls+d.calls, c.failed+d.failed, c.seconds+d.seconds
	c.sent, c.received = c.sent+d.sent, c.received+d.received
	for upTo, n := range d.within {
		c.within[upTo] += n
	}
}

// quantile estimates a latency quantile, as Prometheus's histogram_quantile does.
func (c *counts) quantile(part float64) float64 {
	rank := part * c.within[math.Inf(1)]
	low, below := 0.0, 0.0
	for _, upTo := range slices.Sorted(maps.Keys(c.within)) {
		n := c.within[upTo]
		switch {
		case n < rank || n == 0:
			low, below = upTo, n
		case math.IsInf(upTo, 1):
			return low
		default:
			return low + (upTo-low)*(rank-below)/max(n-below, math.SmallestNonzeroFloat64)
		}
	}
	return low
}

// order is what rows are sorted by.
type order string

// The values of --sort.  The first letter of each is its keyboard shortcut.
const (
	byCalls   order = "calls"
	byTime    order = "time"
	byFailed  order = "failed"
	byRunning order = "running"
	byBytes   order = "bytes"
)

var orders = []order{byCalls, byTime, byFailed, byRunning, byBytes}

func (o order) of(r *methodRow) float64 {
	switch o {
	case byTime:
		return r.Mean
	case byFailed:
		return r.Failed
	case byRunning:
		return r.Running
	case byBytes:
		return r.Sent + r.Received
	}
	return r.Calls
}

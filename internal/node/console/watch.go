package console

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const (
	// A page shows a change within two seconds: the sum of pollInterval, reportTimeout and the
	// script's refresh interval.
	pollInterval  = 300 * time.Millisecond // applies while a user has a page open
	idleInterval  = 2 * time.Second        // applies while no page is open
	readFor       = 5 * time.Second        // how long a user counts as active after a request
	reportTimeout = 700 * time.Millisecond // limit for a node's reply

	// settle is how long the other nodes may take to notice that a node is down.  Until then their
	// reports that it is alive are ignored.
	settle = time.Second
)

// watch holds the latest state of the cluster.
type watch struct {
	clusterState atomic.Pointer[clusterState] // nil before the first poll
	read         moment                       // when somebody last read a page here
	asked        moment                       // when somebody last read a page at another node
	sooner       chan struct{}                // size 1; ends an idle wait
	marks        marks
	episodes     episodes
}

// clusterState is the cluster at one moment, as this node sees it.
type clusterState struct {
	began time.Time // start of the poll
	self  string    // id of this node
	sees  []naming.NodeHealth
	nodes []member
	lost  map[string]time.Time // when each unreachable node was lost, by node id
	names registry
}

// registry has the counts of the registry.
type registry struct {
	revision                      uint64
	all, groups, members          int
	unreachable, unready, drained int      // members
	dead                          []string // groups without a member that answers
}

// countNames counts the names that are allowed; nil allows all.
func countNames(v *fsm.View, allowed func(name string) bool) registry {
	r := registry{revision: v.Revision()}
	for g := range v.Groups("") {
		if allowed != nil && !allowed(g.Name) {
			continue
		}
		alive := 0
		for _, m := range g.Members {
			switch {
			case m.IsHealthy():
				alive++
			case m.IsDrained():
				r.drained++
			case m.IsUnready():
				r.unready++
			default:
				r.unreachable++
			}
		}
		r.groups++
		r.members += len(g.Members)
		if alive == 0 {
			r.dead = append(r.dead, g.Name)
		}
	}
	if allowed != nil {
		_, r.all, _ = allowedChildren(v, "", "", 0, allowed)
		return r
	}
	r.all = v.Count()
	for range replicatedOnly(v, "") {
		r.all++
	}
	return r
}

// member is a node of the cluster.
type member struct {
	diagnosis.Node
	*Facts        // nil if the node does not answer, or its version has no web UI
	called string // its [diagnosis.Title]
}

// moment is a time that several goroutines may set.
type moment struct{ nanoseconds atomic.Int64 } // Unix time

func (m *moment) isNow()           { m.nanoseconds.Store(time.Now().UnixNano()) }
func (m *moment) isRecently() bool { return time.Since(time.Unix(0, m.nanoseconds.Load())) < readFor }

// markActive records in m that a user has a page open.  After an idle period it triggers a poll at
// once.
func (w *watch) markActive(m *moment) {
	wasIdle := !m.isRecently()
	m.isNow()
	if wasIdle {
		select {
		case w.sooner <- struct{}{}:
		default:
		}
	}
}

func (w *watch) sees() []naming.NodeHealth {
	if now := w.clusterState.Load(); now != nil {
		return now.sees
	}
	return nil
}

// pollLoop polls the cluster until ctx ends.
func (p *Page) pollLoop(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	revision := p.current().LocalView().Revision()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-p.watch.sooner:
		}
		before := p.watch.clusterState.Load()
		now := p.poll(ctx, before)
		if ctx.Err() != nil {
			return // a canceled request does not mean that a node is down
		}
		p.watch.clusterState.Store(now)
		p.watch.marks.compare(before, now)
		p.watch.episodes.follow(before, now)
		revision = p.watch.marks.follow(p.current().LocalView(), revision)
		if p.watch.read.isRecently() || p.watch.asked.isRecently() {
			timer.Reset(pollInterval)
		} else {
			timer.Reset(deadline.UntilTick(idleInterval))
		}
	}
}

// poll collects the reports of all nodes.
func (p *Page) poll(ctx context.Context, before *clusterState) *clusterState {
	n, began := p.current(), time.Now()
	seeing, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	self, sees, _ := n.Health(seeing) // needs no quorum; an error means that there is no node
	now := &clusterState{began: began, self: self, sees: sees, lost: map[string]time.Time{}}
	if v := n.LocalView(); before != nil && before.names.revision == v.Revision() {
		now.names = before.names
	} else {
		now.names = countNames(v, nil)
	}
	asking, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	reports := make([]*report, len(sees))
	asks := reportRequest
	if p.watch.read.isRecently() {
		asks = urgentReportRequest
	}
	var asked sync.WaitGroup
	for i, h := range sees {
		switch {
		case h.ID == self:
			reports[i] = &report{sees, p.facts()}
		case h.Alive:
			asked.Go(func() {
				if r, err := ask(asking, n, h.ID, asks); err == nil {
					reports[i] = r
				}
			})
		default:
			now.lost[h.ID] = time.Now()
			if before != nil {
				now.lost[h.ID] = orNow(before.lost[h.ID])
			}
		}
	}
	asked.Wait()
	var views []naming.NodeView
	facts := map[string]*Facts{}
	for i, r := range reports {
		if r != nil {
			facts[sees[i].ID] = &r.Facts
			views = append(views, naming.NodeView{ID: sees[i].ID, Nodes: now.withoutStale(r.Sees, sees[i].ID, self)})
		}
	}
	rows := diagnosis.Merge(views)
	for _, row := range rows {
		now.nodes = append(now.nodes, member{row, facts[row.ID], diagnosis.Title(row.NodeInfo, diagnosis.Infos(rows))})
	}
	slices.SortStableFunc(now.nodes, func(a, b member) int { return cmp.Compare(title(&a), title(&b)) })
	return now
}

// withoutStale drops reports that a node is alive if this node has just lost it: the others notice
// a little later.
func (p *clusterState) withoutStale(sees []naming.NodeHealth, by, self string) []naming.NodeHealth {
	known := slices.ContainsFunc(sees, func(h naming.NodeHealth) bool { return h.ID == by })
	if by == self || !known { // a node that has not polled yet reports nothing, not even about itself
		i := slices.IndexFunc(p.sees, func(h naming.NodeHealth) bool { return h.ID == by })
		if by == self || i < 0 {
			return sees
		}
		return p.sees[i : i+1]
	}
	return slices.DeleteFunc(slices.Clone(sees), func(h naming.NodeHealth) bool {
		lost, ok := p.lost[h.ID]
		return ok && h.Alive && time.Since(lost) < settle
	})
}

func orNow(t time.Time) time.Time {
	if t.IsZero() {
		return time.Now()
	}
	return t
}

// title returns the display name of a node.
func title(m *member) string { return cmp.Or(m.called, m.Name, m.PyroAddress, m.ID) }

// report is a node's reply to another node's poll.
type report struct {
	Sees  []naming.NodeHealth `json:"sees"` // the sender's view of the nodes at its last poll
	Facts Facts               `json:"facts"`
}

// The messages that request a report.  The second one signals that a user has a page open, so that
// the receiver polls more often too.
const (
	reportRequest       = "console report"
	urgentReportRequest = reportRequest + " now"
)

// messageFunc is the type of cluster.Options.Message.
type messageFunc = func(ctx context.Context, from string, body []byte) ([]byte, error)

// Message returns a handler of messages between nodes.  It answers the polls of other nodes' web
// UIs, and passes all other messages to others.
func (p *Page) Message(others messageFunc) messageFunc {
	return func(ctx context.Context, from string, body []byte) ([]byte, error) {
		switch string(body) {
		case reportRequest:
		case urgentReportRequest:
			p.watch.markActive(&p.watch.asked)
		case replicatedRequest:
			return json.Marshal(p.opts.Replicated())
		default:
			return others(ctx, from, body)
		}
		return json.Marshal(report{p.watch.sees(), p.facts()})
	}
}

func (p *Page) facts() Facts {
	f := p.opts.Facts()
	if p.opts.Load != nil {
		f.Out = p.opts.Load.Out()
	}
	if p.opts.Conditions != nil {
		f.Conditions = append([]naming.Condition{}, p.opts.Conditions()...)
	}
	f.Calls, f.Connections = p.traffic.now()
	return f
}

// ask returns the report of another node.
func ask(ctx context.Context, n Node, id, reportRequest string) (*report, error) {
	body, err := n.Send(ctx, id, []byte(reportRequest))
	if err != nil {
		return nil, err
	}
	r := new(report)
	return r, json.Unmarshal(body, r)
}

// leader returns the leader, or nil if there is none.
func (p *clusterState) leader() *member {
	i := slices.IndexFunc(p.nodes, func(m member) bool { return m.Role == naming.RoleLeader })
	if i < 0 {
		return nil
	}
	return &p.nodes[i]
}

// nodeCalled returns the node with an id.
func (p *clusterState) nodeCalled(id string) *member {
	i := slices.IndexFunc(p.nodes, func(m member) bool { return m.ID == id })
	if i < 0 {
		return nil
	}
	return &p.nodes[i]
}

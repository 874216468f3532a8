package naming

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// NodeHealth is what one node found out about another, or about itself.
type NodeHealth struct {
	NodeInfo
	Alive   bool   `json:"alive" pyro:"alive"`     // it answered
	Ready   bool   `json:"ready" pyro:"ready"`     // as its /readyz says
	Reason  string `json:"reason" pyro:"reason"`   // why it is not alive, or not ready
	Leader  string `json:"leader" pyro:"leader"`   // id of the node that it takes for the leader; empty if it knows none
	Applied uint64 `json:"applied" pyro:"applied"` // index of the last log entry in its state
}

func (h NodeHealth) dict() map[string]any {
	d := h.NodeInfo.dict()
	d["alive"], d["ready"], d["reason"], d["leader"], d["applied"] = h.Alive, h.Ready, h.Reason, h.Leader, h.Applied
	return d
}

// health answers without a majority: it tells what this node sees, right or wrong.
func (s adminServant) health(ctx context.Context, _ []any) (any, error) {
	var conditions []Condition
	var checked []string
	var asking sync.WaitGroup // both wait for a node that is down, so they do it together
	asking.Go(func() { conditions, checked = conditionsOf(ctx, s.admin) })
	self, nodes, err := s.admin.Health(ctx)
	asking.Wait()
	if err != nil {
		return nil, unavailable(err)
	}
	list := make([]any, len(nodes))
	for i, n := range nodes {
		list[i] = n.dict()
	}
	view := map[string]any{"id": self, "nodes": list}
	if len(checked) > 0 {
		found, ids := make([]any, len(conditions)), make([]any, len(checked))
		for i, c := range conditions {
			found[i] = c.dict()
		}
		for i, id := range checked {
			ids[i] = id
		}
		view["conditions"], view["checked"] = found, ids
	}
	return view, nil
}

// NodeView is how one node sees the cluster.
type NodeView struct {
	ID    string       `pyro:"id"` // of the node that was asked
	Nodes []NodeHealth `pyro:"nodes"`
	// Conditions are those of the nodes whose ids are in Checked.  That lacks the nodes that did not
	// answer, and those of releases that check nothing.
	Conditions []Condition `pyro:"conditions"`
	Checked    []string    `pyro:"checked"`
}

// Views asks the nodes one by one how they see the cluster, those as well that the answers name.
// It needs no majority, and each node is asked once.  It returns the views of the nodes that
// answered before ctx ended, in the order of their ids; the error is that of a node if none did.
func (o *Operator) Views(ctx context.Context) ([]NodeView, error) {
	c := o.client
	a := asking{client: c, asked: map[string]bool{}, views: map[string]NodeView{}}
	for address := range c.addresses {
		a.ask(ctx, address)
	}
	a.wg.Wait()
	views := make([]NodeView, 0, len(a.views))
	for _, v := range a.views {
		views = append(views, v)
	}
	slices.SortFunc(views, func(a, b NodeView) int { return cmp.Compare(a.ID, b.ID) })
	if len(views) == 0 {
		return nil, a.err
	}
	return views, nil
}

// asking is one run of [Client.Views].
type asking struct {
	client *Client
	wg     sync.WaitGroup

	mu    sync.Mutex // guards what follows
	asked map[string]bool
	views map[string]NodeView // by the id of the node
	err   error               // of the first node that did not answer
}

// ask asks the node at an address, unless it was asked before, and then those that it knows.
func (a *asking) ask(ctx context.Context, address string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	uri, err := nodeURI(address)
	if err != nil || a.asked[location(uri)] {
		return
	}
	a.asked[location(uri)] = true
	uri.Object = AdminID
	a.wg.Go(func() {
		p := core.NewProxy(uri, a.client.opts.Proxy)
		defer func() { _ = p.Close() }() // it was for one question
		var view NodeView
		err := p.Call(ctx, "health", &view)
		a.mu.Lock()
		if err != nil {
			a.err = cmp.Or(a.err, err)
		} else {
			a.views[view.ID] = view
		}
		a.mu.Unlock()
		for _, n := range view.Nodes {
			if n.PyroAddress != "" {
				a.ask(ctx, n.PyroAddress)
			}
		}
	})
}

// GroupHealth tells how many members of a group answer the name server's probes.
type GroupHealth struct {
	Members int  `json:"members" pyro:"members"`
	Alive   int  `json:"alive" pyro:"alive"`
	Primary bool `json:"primary" pyro:"primary"` // one member works, the others stand by
}

// MemberHealth is a member of a group as the name server knows it.
type MemberHealth struct {
	ID      string `pyro:"id"`
	URI     string `pyro:"uri"`
	Zone    string `pyro:"zone"`
	Weight  int    `pyro:"weight"`
	Alive   bool   `pyro:"alive"`
	Reason  string `pyro:"reason"`  // why it is taken for dead
	Standby bool   `pyro:"standby"` // another member works
}

// Members returns all members of a group, those as well that nobody can call.  [Client.Group] is
// for callers.
func (c *Client) Members(ctx context.Context, group string) ([]MemberHealth, error) {
	var answer groupAnswer
	err := c.read(ctx, "members", &answer, group)
	if errors.Is(err, python.AttributeError) { // a stock name server
		e, err := c.Lookup(ctx, group)
		return []MemberHealth{{ID: e.URI.String(), URI: e.URI.String(), Alive: true}}, err
	}
	return answer.Members, err
}

// groups returns the object groups whose name begins with a prefix.
func (s *Server) groups(ctx context.Context, args []any) (any, error) {
	prefix, err := optionalText("prefix", args[0])
	if err != nil {
		return nil, err
	}
	v, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	sees, err := s.guard.seen(ctx)
	if err != nil {
		return nil, err
	}
	groups := map[string]any{}
	for g := range v.Groups(prefix) {
		if sees != nil && !sees(g.Name) {
			continue
		}
		alive := 0
		for _, m := range g.Members {
			if m.Health == fsm.Alive {
				alive++
			}
		}
		_, primary := g.Primary()
		groups[g.Name] = map[string]any{"members": len(g.Members), "alive": alive, "primary": primary}
	}
	return groups, nil
}

// Groups returns the object groups whose name begins with a prefix.  A stock name server has none,
// and the map is nil.
func (c *Client) Groups(ctx context.Context, prefix string) (map[string]GroupHealth, error) {
	var groups map[string]GroupHealth
	err := c.read(ctx, "groups", &groups, prefix)
	if errors.Is(err, python.AttributeError) {
		return nil, nil
	}
	return groups, err
}

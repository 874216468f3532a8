package naming

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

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
	a := viewCollector{client: c, asked: map[string]bool{}, views: map[string]NodeView{}}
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

// viewCollector is one run of [Client.Views].
type viewCollector struct {
	client *Client
	wg     sync.WaitGroup

	mu    sync.Mutex // guards what follows
	asked map[string]bool
	views map[string]NodeView // by the id of the node
	err   error               // of the first node that did not answer
}

// ask asks the node at an address, unless it was asked before, and then those that it knows.
func (a *viewCollector) ask(ctx context.Context, address string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	uri, err := nodeURI(address)
	if err != nil || a.asked[protocol.Location(uri)] {
		return
	}
	a.asked[protocol.Location(uri)] = true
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

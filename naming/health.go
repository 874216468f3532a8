package naming

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// NodeView is one node's view of the cluster.
type NodeView struct {
	ID    string       `pyro:"id"` // id of the node that reports
	Nodes []NodeHealth `pyro:"nodes"`
	// Conditions come from the nodes listed in Checked.  Nodes that did not answer, or whose
	// release has no such checks, are not listed.
	Conditions []Condition `pyro:"conditions"`
	Checked    []string    `pyro:"checked"`
}

// Views asks every node for its view of the cluster, including nodes that it learns of from the
// replies.  It needs no quorum.  It returns the views that arrived before ctx ended, sorted by id.
// If none did, it returns the error of one node.
func (o *Operator) Views(ctx context.Context) ([]NodeView, error) {
	c := o.client
	a := viewCollector{client: c, asked: map[string]bool{}, views: map[string]NodeView{}}
	for _, address := range c.Addresses() {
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

// viewCollector is the state of one call of [Operator.Views].
type viewCollector struct {
	client *Client
	wg     sync.WaitGroup

	mu    sync.Mutex // guards what follows
	asked map[string]bool
	views map[string]NodeView // keyed by node id
	err   error               // the first failure
}

// ask asks the node at an address, unless it was asked before, and then the nodes that it lists.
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
		defer func() { _ = p.Close() }() // the call's result is all that matters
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

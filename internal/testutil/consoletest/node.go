// Package consoletest is a fake in-memory cluster for tests of the web UI.
package consoletest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/node/console"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Self is the id of the node that serves the web UI.
const Self = "n1"

// Node is a console.Node.
type Node struct {
	t testing.TB

	mu    sync.Mutex // guards what follows
	state *fsm.State
	index uint64
	nodes []naming.NodeHealth
	// Done are the changes of the cluster that were asked for.
	done []string
	// events are those of all durable topics.
	events map[string][]fsm.Event
	pages  map[string]*console.Page // the web UIs of the other nodes that have one
	looks  int                      // how often the page asked how the nodes are
}

// New returns the node n1 of a cluster with the nodes n1 to n3, which n1 leads.
func New(t testing.TB) *Node {
	n := &Node{t: t, state: fsm.New(), events: map[string][]fsm.Event{}, pages: map[string]*console.Page{}}
	n.Do(fsm.Command{Kind: fsm.KindSetFormat, Format: fsm.Format})
	for i, id := range []string{Self, "n2", "n3"} {
		h := naming.NodeHealth{Alive: true, Ready: true, Leader: Self, Applied: 100}
		h.ID, h.Name, h.Role, h.Version = id, fmt.Sprint("node", i+1), "voter", "v1"
		h.PyroAddress, h.RaftAddress, h.HTTPAddress = fmt.Sprintf("10.0.0.%d:9090", i+1), fmt.Sprintf("10.0.0.%d:9092", i+1), fmt.Sprintf("10.0.0.%d:9093", i+1)
		n.nodes = append(n.nodes, h)
	}
	return n
}

// Do runs commands of the registry, which must succeed.
func (n *Node) Do(commands ...fsm.Command) {
	n.t.Helper()
	for _, c := range commands {
		if r, err := n.Apply(n.t.Context(), c); err != nil || r.Code != fsm.OK {
			n.t.Fatalf("command %v of %q: got %+v, %v", c.Kind, c.Name, r, err)
		}
	}
}

// Change modifies the health of a node.
func (n *Node) Change(id string, f func(h *naming.NodeHealth)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for i := range n.nodes {
		if n.nodes[i].ID == id {
			f(&n.nodes[i])
		}
	}
}

// Done returns the changes of the cluster that were asked for.
func (n *Node) Done() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.done)
}

// ID implements console.Node.
func (n *Node) ID() string { return Self }

// LocalView implements console.Node.
func (n *Node) LocalView() *fsm.View { return n.state.View() }

// Apply implements console.Node.
func (n *Node) Apply(_ context.Context, c fsm.Command) (fsm.Result, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.index++
	if c.Time == 0 {
		c.Time = time.Now().UnixNano()
	}
	entry, err := fsm.EncodeEntry([]fsm.Command{c})
	if err != nil {
		return fsm.Result{}, err
	}
	results, err := n.state.Apply(n.index, entry)
	if err != nil {
		return fsm.Result{}, err
	}
	for _, e := range c.Events {
		n.events[c.Name] = append(n.events[c.Name], fsm.Event{Number: uint64(len(n.events[c.Name]) + 1), Time: c.Time, Key: e.Key, Data: e.Data})
	}
	return results[0], nil
}

// ReadEvents implements console.Node.
func (n *Node) ReadEvents(_ context.Context, topic string, from uint64, _ int) ([]fsm.Event, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	all := n.events[topic]
	return slices.Clone(all[min(int(from-1), len(all)):]), nil
}

// Connect makes p the page of another node.  Without one a node is of a version that has none.
func (n *Node) Connect(id string, p *console.Page) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.pages[id] = p
}

// Looks returns how often the page has looked at the cluster.
func (n *Node) Looks() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.looks
}

// Send implements console.Node.
func (n *Node) Send(ctx context.Context, id string, body []byte) ([]byte, error) {
	n.mu.Lock()
	p := n.pages[id]
	n.mu.Unlock()
	unknown := func(context.Context, string, []byte) ([]byte, error) { return nil, errors.New("unknown message") }
	if p == nil {
		return unknown(ctx, Self, body)
	}
	return p.Message(unknown)(ctx, Self, body)
}

// Health implements console.Node.
func (n *Node) Health(context.Context) (string, []naming.NodeHealth, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.looks++
	return Self, slices.Clone(n.nodes), nil
}

// TransferLeadership implements console.Node.
func (n *Node) TransferLeadership(_ context.Context, to string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.done = append(n.done, "transfer "+to)
	for i := range n.nodes {
		n.nodes[i].Leader = to
	}
	return nil
}

// RemoveNode implements console.Node.
func (n *Node) RemoveNode(_ context.Context, id string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.done = append(n.done, "remove "+id)
	n.nodes = slices.DeleteFunc(n.nodes, func(h naming.NodeHealth) bool { return h.ID == id })
	return nil
}

// Load is a console.Load.
type Load struct {
	mu  sync.Mutex // guards out
	out string
}

// Out implements console.Load.
func (l *Load) Out() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.out
}

// Drain implements console.Load.
func (l *Load) Drain(reason string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.out = reason
	return nil
}

// Resume implements console.Load.
func (l *Load) Resume() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.out = ""
}

// Serve runs a page on the node until the test ends, and returns when it has looked at the cluster.
func (n *Node) Serve(opts console.Options) *console.Page {
	if opts.Facts == nil {
		opts.Facts = func() console.Facts { return console.Facts{Disk: 100e9, Free: 60e9, Started: time.Now()} }
	}
	if opts.Traffic == nil {
		opts.Traffic = func() console.Traffic { return console.Traffic{} }
	}
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.NewTextHandler(n.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
	p := console.New(opts)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		p.Run(ctx, n)
	}()
	n.t.Cleanup(func() { cancel(); <-done })
	return p
}

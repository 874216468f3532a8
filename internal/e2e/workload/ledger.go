package workload

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Ledger holds the registrations that were acknowledged.
type Ledger struct {
	*Gaps
	mu    sync.Mutex // guards names
	names map[string]python.URI
}

// NewLedger returns an empty ledger.
func NewLedger() *Ledger { return &Ledger{Gaps: NewGaps(), names: map[string]python.URI{}} }

// StartLedger has a client register one new name after the other.
func (c *Clients) StartLedger() *Ledger {
	l := NewLedger()
	c.start("ledger", 1, l.run)
	c.enough["registrations"] = func() bool { return l.Answers() >= 100 }
	c.checks = append(c.checks, func() { l.Check(c.t, c.config) })
	return l
}

// Run registers one new name after the other until ctx ends.  Each call needs an id of its own.
func (l *Ledger) Run(ctx context.Context, t *testing.T, id int, nodes []string) {
	l.run(ctx, t, &client{Nodes: nodes, id: id})
}

func (l *Ledger) run(ctx context.Context, t *testing.T, c *client) {
	ns := c.Naming(t)
	defer ns.Close()
	for i := 0; c.pause(ctx, 0); i++ {
		name := fmt.Sprintf("ledger.%d.%06d", c.id, i)
		uri := python.URI{Protocol: "PYRO", Object: name, Host: "localhost", Port: 1}
		err := ns.Register(context.WithoutCancel(ctx), name, uri, naming.RegisterOptions{Safe: true})
		if errors.Is(err, python.NamingError) {
			t.Errorf("register of the new name %s: %v: it ran twice", name, err)
		}
		if c.note(err) {
			l.mu.Lock()
			l.names[name] = uri
			l.mu.Unlock()
			l.Good()
		}
	}
}

// Check compares the ledger with what each node answers by itself.
func (l *Ledger) Check(t *testing.T, c Config) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.names) == 0 {
		t.Error("ledger: no registration was acknowledged")
	}
	t.Logf("ledger: %d registrations acknowledged", len(l.names))
	for _, address := range c.Nodes {
		ns := c.at(address).Naming(t)
		entries, err := ns.List(t.Context(), naming.Query{Prefix: "ledger."})
		if err != nil {
			t.Fatalf("list at %s: %v", address, err)
		}
		there := map[string]python.URI{}
		for name, e := range entries {
			there[name] = e.URI
		}
		missing := 0
		for name, uri := range l.names {
			if there[name] != uri {
				missing++
			}
		}
		if missing > 0 {
			t.Errorf("%s misses %d of %d acknowledged registrations", address, missing, len(l.names))
		}
		ns.Close()
	}
}

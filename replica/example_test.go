package replica_test

import (
	"context"
	"log"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

// Counter counts.
type Counter struct{ N int }

// Add returns the new value.
func (c *Counter) Add(n int) int {
	c.N += n
	return c.N
}

// Value returns the value.
func (c *Counter) Value() int { return c.N }

// Three machines run this program.  Callers see one counter.
func ExampleServe() {
	err := replica.Serve(context.Background(), "counter", &Counter{}, replica.Options{
		Nodes:   []string{"n1:9090", "n2:9090", "n3:9090"},
		Address: "app1:7000", // this machine, as callers reach it
		Object:  expose.Options{Contracts: map[string]expose.Contract{"value": expose.ReadOnly}},
	})
	if err != nil {
		log.Fatal(err)
	}
}

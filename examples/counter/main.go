// Command counter serves counts that survive their servers.  Start it several times.
package main

import (
	"context"
	"log"

	pc "github.com/pyro-cluster/pyro-cluster"
)

// Counter needs no lock, and the cluster stores its fields.
type Counter struct{ Counts map[string]int }

func (c *Counter) Add(name string, n int) int {
	c.Counts[name] += n
	return c.Counts[name]
}

func main() {
	counter := &Counter{Counts: map[string]int{}}
	if err := pc.Serve(context.Background(), "counter", counter, pc.Options{Replicated: true}); err != nil {
		log.Fatal(err)
	}
}

// Command stock serves the stocks of the hosts that it is started with: stock.site.a for site.a.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Stock has things with numbers.
type Stock struct {
	site string

	mu    sync.Mutex
	taken int
}

// Take gives a thing away.  Nobody gets the same one.
func (s *Stock) Take() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.taken++
	return fmt.Sprintf("%s/%d", s.site, s.taken)
}

// Taken returns how many things were given away.
func (s *Stock) Taken() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.taken
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	stocks := map[string]any{}
	for _, site := range os.Args[1:] {
		// An agent that goes on elsewhere after a failure may ask again for what it was given.  It
		// gets the same thing.
		stock, err := expose.Describe(&Stock{site: site}, expose.Options{Contracts: map[string]expose.Contract{"take": expose.Once}})
		if err != nil {
			log.Fatal(err)
		}
		stocks["stock."+site] = stock
	}
	err := naming.Serve(ctx, stocks, naming.ServeOptions{
		Ready: func(uris map[string]python.URI) { fmt.Println("serving", len(uris), "stocks") },
	})
	if err != nil {
		log.Fatal(err)
	}
}

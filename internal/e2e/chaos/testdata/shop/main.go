// Command shop serves a replicated object with a small state and large replies.  The tests build it
// against each release, and against today's code.  Usage: shop NODE ADDRESS active|primary
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

type shop struct {
	Invoices int
	Stock    string
}

// Invoice returns a text that begins with the next number.
func (s *shop) Invoice() string {
	s.Invoices++
	return fmt.Sprintln(s.Invoices) + strings.Repeat("tea 19.99\n", 500)
}

// Deliver is a large call that makes the state large, so that the log soon needs trimming.
func (s *shop) Deliver(goods string) { s.Stock = goods }

func (s *shop) Snapshot() ([]byte, error)  { return json.Marshal(s) }
func (s *shop) Restore(state []byte) error { return json.Unmarshal(state, s) }

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	opts := replica.Options{Primary: os.Args[3] == "primary", ServeOptions: naming.ServeOptions{
		Nodes: os.Args[1:2], Address: os.Args[2],
		Ready: func(map[string]python.URI) { fmt.Println("serving") },
	}}
	if err := replica.Serve(ctx, "shop", new(shop), opts); err != nil {
		log.Fatal(err)
	}
}

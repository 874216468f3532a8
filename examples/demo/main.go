// Command demo tells what pyro-cluster is for: three name server nodes, three replicas of one
// object (two in Go, one a stock Python Pyro5 server), a Go client and a stock Python client that
// call all the time, and a program that registers names all the time. While they do, a replica and
// then the leader of the name servers are killed with SIGKILL and started again.
//
// It ends by itself, with status 0 only if no call of the Go client failed and no acknowledged
// registration is missing.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/pyro-cluster/pyro-cluster/examples/internal/stage"
)

func main() {
	if len(os.Args) < 2 || os.Args[1] != "replica" {
		stage.Main(tell)
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := serveReplica(ctx, os.Args[2:], os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(1)
	}
}

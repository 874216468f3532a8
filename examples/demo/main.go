// Command demo shows what pyro-cluster is for.  It runs three nodes, three replicas of one object (two
// in Go, one a stock Pyro5 server), three clients that call continuously (in Go, with the Python
// package, with stock Pyro5), and a program that registers names.  Meanwhile it kills a replica and
// then the Raft leader with SIGKILL, and restarts them.
//
// It ends by itself, with status 0 only if no call of the Go client or the Python package failed and
// no acknowledged registration is missing.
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

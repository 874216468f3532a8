// Overload is the Go server of the overload curves in loadtest/bench/README.md, which run.sh measures.  It
// runs one call at a time, which sleeps for 20 ms.
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

type worker struct{}

func (worker) Work() { time.Sleep(20 * time.Millisecond) }

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := naming.Serve(ctx, map[string]any{"worker": worker{}}, naming.ServeOptions{
		Address: "127.0.0.1:0", Nodes: []string{os.Getenv("PCLUSTER_NS")}, Group: &naming.JoinOptions{}, Object: expose.Options{Serial: true},
	})
	if err != nil {
		log.Fatal(err)
	}
}

package server_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/server"
)

// This program embeds a single-node cluster, and asks its name server for its own entry.
func Example() {
	dir, _ := os.MkdirTemp("", "node")
	defer os.RemoveAll(dir)
	node, err := server.New(server.Config{DataDir: dir, Expect: 1}) // on free ports of localhost
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	ctx := context.Background() // when it ends, the node shuts down gracefully
	go node.Run(ctx)            // Ready returns its error if the node cannot start
	if err := node.Ready(ctx); err != nil {
		log.Fatal(err)
	}

	names, _ := naming.NewClient([]string{node.Addr()}, naming.ClientOptions{})
	defer names.Close()
	entry, err := names.Lookup(ctx, "Pyro.NameServer")
	fmt.Println(entry.URI == node.URI(), err)
	// Output: true <nil>
}

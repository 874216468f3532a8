// Command server serves the desk of a bank that trades credit derivatives.  Spreadsheets call it by
// HTTP, since its name begins with "http.".
package main

import (
	"context"
	"fmt"
	"log"
	"os/signal"
	"syscall"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/examples/spreadsheet"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	err := naming.Serve(ctx, map[string]any{"http.credit": spreadsheet.Desk{}}, naming.ServeOptions{
		Group:  &naming.JoinOptions{}, // start several servers: spreadsheets notice no death of one
		Object: spreadsheet.Exposed,
		Ready:  func(uris map[string]python.URI) { fmt.Println("serving", uris["http.credit"]) },
	})
	if err != nil {
		log.Fatal(err)
	}
}

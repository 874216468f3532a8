// Command server serves the desk of a bank that trades credit derivatives.  Spreadsheets call it by
// HTTP, since its name begins with "http.".
package main

import (
	"context"
	"fmt"
	"log"

	pc "github.com/pyro-cluster/pyro-cluster"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/examples/spreadsheet"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

func main() {
	// Start several servers: spreadsheets notice no death of one.
	err := pc.Serve(context.Background(), "http.credit", spreadsheet.Desk{}, pc.Options{
		Adjust: func(o *replica.Options) {
			o.Object = spreadsheet.Exposed
			o.Ready = func(uris map[string]python.URI) { fmt.Println("serving", uris["http.credit"]) }
		},
	})
	if err != nil {
		log.Fatal(err)
	}
}

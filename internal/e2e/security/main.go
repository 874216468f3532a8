// Command security is the Go server of "make test-security" and "make soak", written as docs/go/calls.md#security says.
// Its arguments are the kind (group or replicated), the object's name, and the address to listen on.
package main

import (
	"context"
	"log"
	"os"

	pc "github.com/pyro-cluster/pyro-cluster"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

type service struct{}

func (*service) Echo(text string) string { return text }

func main() {
	isReplicated, name, address := os.Args[1] == "replicated", os.Args[2], os.Args[3]
	err := pc.Serve(context.Background(), name, new(service), pc.Options{
		Replicated:    isReplicated,
		Deterministic: isReplicated,
		Adjust: func(o *replica.Options) {
			o.Address = address
			o.Ready = func(map[string]python.URI) { log.Printf("%s: ready", name) }
		},
	})
	if err != nil {
		log.Fatal(err)
	}
}

// Command server serves a greeter as a member of the object group "greeter".
package main

import (
	"context"
	"log"

	pc "github.com/pyro-cluster/pyro-cluster"
)

// Greeter is an ordinary Go type; callers see its exported methods under Python's kind of names.
type Greeter struct{}

func (Greeter) SayHello(name string) string { return "Hello, " + name + ", says Go." }

func main() {
	err := pc.Serve(context.Background(), "greeter", Greeter{}, pc.Options{ReadOnly: []string{"say_hello"}})
	if err != nil {
		log.Fatal(err)
	}
}

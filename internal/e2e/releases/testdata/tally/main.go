// Command tally serves two replicated objects that remember words: "tally", whose replicas all run
// the calls, and "standby", which has a primary.  make.py builds it against a release, and the tests
// against today's code.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

type tally struct{ words []string }

func (t *tally) Add(word string)            { t.words = append(t.words, word) }
func (t *tally) Words() []string            { return t.words }
func (t *tally) Snapshot() ([]byte, error)  { return json.Marshal(t.words) }
func (t *tally) Restore(state []byte) error { return json.Unmarshal(state, &t.words) }

func main() {
	ready := naming.ServeOptions{Ready: func(map[string]python.URI) { fmt.Println("serving") }}
	go func() {
		log.Fatal(replica.Serve(context.Background(), "standby", &tally{}, replica.Options{ServeOptions: ready, Primary: true}))
	}()
	log.Fatal(replica.Serve(context.Background(), "tally", &tally{}, replica.Options{ServeOptions: ready, SnapshotCalls: 4}))
}

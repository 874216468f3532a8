//go:build conformance

package conformance

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"time"
)

var (
	worlds  = flag.Int("conformance.worlds", 5*runtime.GOMAXPROCS(0), "how many worlds run side by side")
	allMTLS = flag.Bool("conformance.mtls", false, "run all rows with mTLS")
	full    = flag.Bool("conformance.full", false, "also run what is left out to keep the suite short")

	multiplex = flag.Bool("conformance.multiplex", false, "run the rows of the Python package with only its asyncio client, and multiplex=True")
)

// A row is a situation that shows a rule.
type row struct {
	rule int
	name string
	// servers and clients are the kinds to which the row applies; zero means all.
	servers serverKind
	clients clientKind
	// fullOnly are the servers that are left out without -conformance.full.
	fullOnly serverKind
	// multiplexOnly leaves the row out without -conformance.multiplex.
	multiplexOnly bool
	// members is the number of servers; zero means three.
	members int
	// perClient gives each kind of client a testbed of its own.
	perClient bool
	// ownNodes gives each testbed its own cluster, which the row may disturb.
	ownNodes bool
	// nodeFlags are further flags of those nodes.
	nodeFlags []string
	// mTLS makes the nodes and the servers require certificates.
	mTLS bool
	// switches are files that the servers find in the testbed's directory when they start.
	switches []string
	run      func(t *testing.T, w *testbed)
}

// clientsToRun returns the row's clients under the flags.  Zero means that the row is left out.
func (r row) clientsToRun() clientKind {
	clients := cmp.Or(r.clients, allClients)
	switch {
	case *multiplex && clients&packageClients != 0:
		return asyncioClient
	case *multiplex || r.multiplexOnly:
		return 0
	}
	return clients
}

var table []row

// rows adds to the table, from a declaration in the file of their subject.
func rows(more ...row) bool {
	table = append(table, more...)
	return true
}

func TestConformance(t *testing.T) {
	shared := map[bool]*nodes{false: startNodes(t, *allMTLS), true: startNodes(t, true)}
	slots := make(chan struct{}, *worlds)
	var all sync.WaitGroup
	defer all.Wait()
	for _, r := range table {
		clients := []clientKind{r.clientsToRun()}
		if clients[0] == 0 {
			continue
		}
		if r.perClient {
			clients = kinds(clients[0])
		}
		servers := cmp.Or(r.servers, allServers)
		if !*full {
			servers &^= r.fullOnly
		}
		for _, server := range kinds(servers) {
			for _, client := range clients {
				name := fmt.Sprintf("rule%d/%s/%v", r.rule, r.name, server)
				if r.perClient {
					name += "/" + client.String()
				}
				slots <- struct{}{}
				all.Go(func() {
					defer func() { <-slots }()
					t.Run(name, func(t *testing.T) {
						nodes := shared[r.mTLS]
						if r.ownNodes {
							nodes = startNodes(t, r.mTLS || *allMTLS, r.nodeFlags...)
						}
						r.run(t, newTestbed(t, nodes, server, cmp.Or(r.members, 3), client, r.switches...))
					})
				})
			}
		}
	}
}

// kinds returns the elements of a set of kinds.
func kinds[K ~uint](set K) (each []K) {
	for k := K(1); k <= set; k <<= 1 {
		if set&k != 0 {
			each = append(each, k)
		}
	}
	return each
}

// generous is the timeout of whatever is expected to succeed, also on a busy machine.
const generous = 40 * time.Second

func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), generous)
	t.Cleanup(cancel)
	return ctx
}

// eventually waits until a condition holds.
func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for end := time.Now().Add(generous); !holds(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

package stalls

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"
)

var (
	full = flag.Bool("stalls.full", false, "run all cells, with long stalls")
	seed = flag.Uint64("stalls.seed", 0, "seed of the generated calls")
)

const (
	// generous bounds whatever must succeed.  It is longer than a stall.
	generous = 40 * time.Second
	// cellsAtOnce is more than the number of cores, because a cell mostly waits.
	cellsAtOnce = 13
)

type clientKind string

const (
	goMultiplexed clientKind = "multiplexed" // Go's group proxy
	goPlain       clientKind = "plain"       // the same with one call for each connection
	goRouted      clientKind = "routed"      // a core.Proxy through the router
	pythonThreads clientKind = "threads"
	pythonAsyncio clientKind = "asyncio"
	stockRouted   clientKind = "stock" // stock Pyro5 through the router
)

func (k clientKind) isGoGroup() bool { return k == goMultiplexed || k == goPlain }
func (k clientKind) isGo() bool      { return k.isGoGroup() || k == goRouted }
func (k clientKind) isPackage() bool { return k == pythonThreads || k == pythonAsyncio }

type serverKind string

const (
	goServer     serverKind = "go"
	pythonServer serverKind = "python"
)

// method is a kind of call, and the name of the method that is called that way.
type method string

const (
	ordinary method = "ordinary"
	oneway   method = "oneway"
	once     method = "once"
	hedged   method = "hedged"
)

type cell struct {
	client clientKind
	server serverKind
	method method
	hasTLS bool
}

func (c cell) String() string {
	transport := "tcp"
	if c.hasTLS {
		transport = "tls"
	}
	return fmt.Sprintf("%s,%s,%s,%s", c.client, c.server, c.method, transport)
}

// exists reports whether the product has this combination.  Python servers do not multiplex, and the
// Python package has no reply cache at either end.
func (c cell) exists() bool {
	if c.server == pythonServer {
		return c.client != goMultiplexed && c.method != once
	}
	return c.method != once || !c.client.isPackage()
}

// isInProcess reports whether the cell needs neither a node nor Python.
func (c cell) isInProcess() bool { return c.server == goServer && c.client.isGoGroup() }

func (c cell) isMultiplexed() bool {
	return c.server == goServer && (c.client == goMultiplexed || c.client == goRouted)
}

func allCells() (cells []cell) {
	for _, client := range []clientKind{goMultiplexed, goPlain, goRouted, pythonThreads, pythonAsyncio, stockRouted} {
		for _, server := range []serverKind{goServer, pythonServer} {
			for _, method := range []method{ordinary, oneway, once, hedged} {
				for _, hasTLS := range []bool{false, true} {
					if c := (cell{client, server, method, hasTLS}); c.exists() {
						cells = append(cells, c)
					}
				}
			}
		}
	}
	return cells
}

func TestStalls(t *testing.T) {
	t.Logf("seed %d", *seed)
	size := quickScale
	if *full {
		size = fullScale
	}
	networks := map[bool]*network{false: newNetwork(t, false), true: newNetwork(t, true)}
	places := make(chan struct{}, cellsAtOnce)
	var cells sync.WaitGroup
	for i, c := range allCells() {
		if !*full && !c.isInProcess() {
			continue
		}
		places <- struct{}{}
		cells.Go(func() {
			defer func() { <-places }()
			t.Run(c.String(), func(t *testing.T) {
				random := generator{rand.New(rand.NewPCG(*seed, uint64(i)))}
				newScenario(t, c, size, networks[c.hasTLS], random).run()
			})
		})
	}
	cells.Wait()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// bounded returns a context for a step that must succeed.
func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), generous)
	t.Cleanup(cancel)
	return ctx
}

// eventually reports whether a condition comes true in time.
func eventually(condition func() bool) bool {
	for start := time.Now(); time.Since(start) < generous; time.Sleep(100 * time.Millisecond) {
		if condition() {
			return true
		}
	}
	return false
}

// endsWithin runs f, and reports whether it has returned in time.  If not, f goes on running.
func endsWithin(limit time.Duration, f func()) bool {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	select {
	case <-done:
		return true
	case <-time.After(limit):
		return false
	}
}

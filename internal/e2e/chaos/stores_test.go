package chaos

import (
	"flag"
	"math/rand/v2"
	"sync/atomic"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
)

var forcedStore = flag.String("chaos.store", "", "log store of all nodes, boltdb or wal; empty lets the seed choose")

var logStores = []string{"boltdb", "wal"}

// newSeed returns the seed of -chaos.seed, or a random one.
func newSeed() uint64 {
	if *randomSeed != 0 {
		return *randomSeed
	}
	return rand.Uint64()
}

// chooseStores lets a seed decide the log stores of a cluster that has not started.  Four seeds in a
// row cover all cases: boltdb, wal, a mixed cluster, and nodes that migrate at every other start, so
// that faults hit migrations as well.
func chooseStores(t testing.TB, c *spawn.Cluster, seed uint64) *spawn.Cluster {
	t.Helper()
	var starts [3]atomic.Uint64 // by node
	what, store := "mixed", func(node int) string { return logStores[(seed/4+uint64(node))%2] }
	switch {
	case *forcedStore != "":
		return useStore(c, *forcedStore)
	case seed%4 < 2:
		what, store = logStores[seed%4], func(int) string { return logStores[seed%4] }
	case seed%4 == 3:
		what, store = "migrating", func(node int) string { return logStores[(uint64(node)+starts[node].Add(1)/2)%2] }
	}
	t.Logf("log stores of seed %d: %s", seed, what)
	c.NodeFlags = func(node int) []string { return []string{"--log-store", store(node)} }
	return c
}

// useStore gives all nodes of a cluster one log store.
func useStore(c *spawn.Cluster, store string) *spawn.Cluster {
	c.NodeFlags = func(int) []string { return []string{"--log-store", store} }
	return c
}

// eachStore runs a test once for each log store.
func eachStore(t *testing.T, test func(t *testing.T, store string)) {
	for _, store := range logStores {
		if *forcedStore == "" || *forcedStore == store {
			t.Run(store, func(t *testing.T) { test(t, store) })
		}
	}
}

package cluster

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"testing"
)

var logStores = []LogStore{LogStoreBoltDB, LogStoreWAL}

// eachStore runs test once for each log store, which all of its nodes then have.
func eachStore(t *testing.T, test func(t *testing.T)) {
	for _, store := range logStores {
		t.Run(string(store), func(t *testing.T) {
			t.Parallel()
			test(t)
		})
	}
}

// storeFor returns the log store of a test's node i: the one that names a subtest, as with eachStore.
// In other tests the nodes alternate, so that clusters are mixed.
func storeFor(t testing.TB, i int) LogStore {
	for _, store := range logStores {
		if slices.Contains(strings.Split(t.Name(), "/"), string(store)) {
			return store
		}
	}
	return logStores[(int(crc32.ChecksumIEEE([]byte(t.Name()))%2)+i)%2]
}

func withWAL(_ int, o *Options) { o.LogStore = LogStoreWAL }

// Each node of a mixed cluster changes its store in a rolling restart, while writes go on.
func TestRollingChangeOfLogStore(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes := newCluster(t, 3)
		want := map[string]LogStore{}
		for i, n := range nodes {
			register(t, n, fmt.Sprint("name", i))
			n.Close()
			if s, err := ReadStopped(n.opts.DataDir); err != nil || s.LogStore != storeFor(t, i) {
				t.Fatalf("stopped node: got %+v, %v, want store %s", s, err, storeFor(t, i))
			}
			n.opts.LogStore = storeFor(t, i+1)
			want[n.ID()] = n.opts.LogStore
			nodes[i] = reopen(t, n)
			waitServing(t, nodes...)
		}
		for _, n := range nodes {
			for i := range nodes {
				mustSee(t, n, fmt.Sprint("name", i))
			}
			if got := n.Stats().LogStore; got != want[n.ID()] {
				t.Errorf("stats: got store %q, want %q", got, want[n.ID()])
			}
		}
		eventually(t, "health names each member's store", func() error {
			for _, h := range nodes[0].Health(t.Context()) {
				if h.LogStore != want[h.ID] {
					return fmt.Errorf("got %+v, want store %q", h, want[h.ID])
				}
			}
			return nil
		})
	})
}

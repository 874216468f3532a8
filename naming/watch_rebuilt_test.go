package naming

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// startCluster serves a cluster with an id and some names.
func startCluster(t *testing.T, id string, names int) *node {
	store := newFakeStore()
	store.Do(t, fsm.Command{Kind: fsm.KindInit, ClusterID: id})
	for i := range names {
		store.Do(t, registerAs(fmt.Sprint(id, i)))
	}
	return startNode(t, store)
}

// A revision means nothing in another cluster, whether that is behind the watch or ahead of it.
func TestWatchNoticesRebuiltCluster(t *testing.T) {
	t.Parallel()
	const oldNames = 5
	for name, newNames := range map[string]int{"behind": 1, "level": oldNames, "ahead": 10} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if newNames <= oldNames {
				tier.Long(t)
			}
			old, rebuilt := startCluster(t, "old", oldNames), startCluster(t, "new", newNames)
			var current atomic.Pointer[node]
			current.Store(old)
			dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, network, current.Load().address)
			}
			c := newClient(t, ClientOptions{Proxy: core.ProxyOptions{Dial: dial}}, old.address)
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			for change, err := range c.Watch(ctx, WatchOptions{After: 1}) {
				if errors.Is(err, ErrForgotten) && current.Load() == rebuilt {
					return
				}
				if !strings.HasPrefix(change.Name, "old") {
					t.Fatalf("got %q, %v, want ErrForgotten", change.Name, err)
				}
				current.Store(rebuilt)
				old.kill()
			}
			t.Error("the watch is silent")
		})
	}
}

// onWrite is a log that calls a function for each line.
type onWrite func(line []byte)

func (f onWrite) Write(line []byte) (int, error) {
	f(line)
	return len(line), nil
}

// A watch may begin at a revision that is still to come, but that may also be one of an earlier cluster.
func TestWatchOfFutureRevisionWarns(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	log := onWrite(func(line []byte) {
		if bytes.Contains(line, []byte("has not reached")) {
			cancel()
		}
	})
	c := newClient(t, ClientOptions{Logger: slog.New(slog.NewTextHandler(log, nil))}, startCluster(t, "new", 1).address)
	for change, err := range c.Watch(ctx, WatchOptions{After: 100}) {
		t.Errorf("got %+v, %v, want nothing", change, err)
	}
	if !errors.Is(ctx.Err(), context.Canceled) {
		t.Error("got no warning")
	}
}

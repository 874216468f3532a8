package truth

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/simulation/simdisk"
	"github.com/pyro-cluster/pyro-cluster/internal/host"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/server"
)

const (
	pyroPort = 9090
	raftPort = 9092
)

// world is a cluster on a simulated network.  None of its addresses gets a socket.
type world struct {
	t      *testing.T
	dice   *rand.Rand
	net    *simnet.Network
	nodes  []string // their addresses for clients
	client *naming.Client
	proxy  core.ProxyOptions // for clients
	hosts  int               // that servers have taken
}

// startWorld returns a cluster that is ready, and that stops with the test.
func startWorld(t *testing.T, dice *rand.Rand) *world {
	w := &world{t: t, dice: dice, net: simnet.New(dice.Uint64(), time.Millisecond)}
	w.proxy = core.ProxyOptions{Dial: w.net.Start("127.0.2.1").Dial}
	size := pick(dice, 1, 3)
	for i := range size {
		w.startNode(i, size)
	}

	var err error
	w.client, err = naming.NewClient(w.nodes, naming.ClientOptions{Proxy: w.proxy})
	w.must(err)
	t.Cleanup(func() { w.client.Close() })
	w.await("the nodes", func() bool {
		s, err := w.tryStatus()
		return err == nil && s.OK && s.Alive == size
	})
	return w
}

func nodeHost(i int) string { return fmt.Sprint("127.0.1.", i+1) }

func (w *world) startNode(i, size int) {
	dir := filepath.Join(w.t.TempDir(), "data")
	sockets := w.net.Start(nodeHost(i))
	disk := simdisk.New(w.t, w.dice.Uint64(), time.Millisecond)
	unmount := host.Mount(dir, &host.Simulated{
		Listen: sockets.Listen, Dial: sockets.Dial, Now: time.Now, Disk: disk.Mount(dir),
		SnapshotInterval: time.Minute, SnapshotThreshold: 8192, TrailingLogs: 1024,
	})
	config := server.Config{
		DataDir: dir, Host: nodeHost(i), Port: pyroPort, RaftPort: raftPort,
		Expect: size, Profile: cluster.ProfileWAN, LogStore: cluster.LogStoreWAL,
	}
	for other := range size {
		if other != i {
			config.Join = append(config.Join, fmt.Sprint(nodeHost(other), ":", raftPort))
		}
	}
	node, err := server.New(config)
	w.must(err)
	w.nodes = append(w.nodes, node.Addr())
	go node.Run(context.Background()) // Close waits for it
	w.t.Cleanup(func() {
		sockets.Kill()
		node.Close()
		unmount()
	})
}

// tryStatus does what "pyro-cluster status" does.
func (w *world) tryStatus() (*diagnosis.Status, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	views, err := w.client.Views(ctx)
	if err != nil {
		return nil, err
	}
	groups, err := w.client.Groups(ctx, "")
	if err != nil {
		return nil, err
	}
	rows := diagnosis.Merge(views)
	s := diagnosis.Judge(rows)
	s.AddGroups(groups)
	s.Conclude(rows)
	return s, nil
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) await(what string, done func() bool) {
	w.t.Helper()
	for limit := time.Now().Add(time.Minute); !done(); time.Sleep(200 * time.Millisecond) {
		if time.Now().After(limit) {
			w.t.Fatalf("timed out waiting for %s", what)
		}
	}
}

func pick[T any](dice *rand.Rand, choices ...T) T { return choices[dice.IntN(len(choices))] }

package truth

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/host"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/authority"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/simulation/simdisk"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/server"
)

const (
	pyroPort = 9090
	raftPort = 9092
	year     = 365 * 24 * time.Hour
)

// testbed is a cluster on a simulated network.  None of its addresses gets a socket.
type testbed struct {
	t      *testing.T
	dice   *rand.Rand
	net    *simnet.Network
	nodes  []string // their addresses for clients
	client *naming.Client
	proxy  core.ProxyOptions // for clients
	hosts  int               // how many hosts the servers have taken
	ca     *authority.Authority
}

// startTestbed returns a cluster that is ready, and that stops with the test.
func startTestbed(t *testing.T, dice *rand.Rand) *testbed {
	w := &testbed{t: t, dice: dice, net: simnet.New(dice.Uint64(), time.Millisecond)}
	w.proxy = core.ProxyOptions{Dial: w.net.Start("127.0.2.1").Dial}
	var err error
	w.ca, err = authority.New("the CA", time.Now().Add(2*year))
	w.must(err)
	size := pick(dice, 1, 3)
	for i := range size {
		w.startNode(i, size)
	}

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

func (w *testbed) startNode(i, size int) {
	dir := filepath.Join(w.t.TempDir(), "data")
	sockets := w.net.Start(nodeHost(i))
	disk := simdisk.New(w.t, w.dice.Uint64(), time.Millisecond)
	unmount := host.Mount(dir, &host.Simulated{
		Listen: sockets.Listen, Dial: sockets.Dial, Now: time.Now, Disk: disk.Mount(dir),
		SnapshotInterval: time.Minute, SnapshotThreshold: 8192, TrailingLogs: 1024,
	})
	secure := w.tlsConfig(nodeHost(i), year)
	config := server.Config{
		TLS: func() *tls.Config { return secure }, TLSOptional: true,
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

// tlsConfig returns the configuration of a server or a client whose certificate has that much time left.
func (w *testbed) tlsConfig(name string, left time.Duration) *tls.Config {
	certificate, key, err := w.ca.Issue(authority.Request{Name: name, Hosts: []string{name}, Until: time.Now().Add(left)})
	w.must(err)
	trusted := x509.NewCertPool()
	trusted.AddCert(w.ca.Certificate)
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{certificate.Raw}, PrivateKey: key}},
		RootCAs:      trusted, ClientCAs: trusted, ClientAuth: tls.RequireAndVerifyClientCert,
	}
}

// setACL installs rules that allow everything but one permission, if that is not empty.
func (w *testbed) setACL(denied string) {
	text := "rules:\n  - who: anyone\n    may: all\n"
	if denied != "" {
		text += fmt.Sprintf("    may not: %q\n", denied)
	}
	rules, err := w.client.Rules(context.Background())
	w.must(err)
	w.must(w.client.SetRules(context.Background(), text, rules.Revision))
}

// tryStatus does what "pyro-cluster status" does.
func (w *testbed) tryStatus() (*diagnosis.Status, error) {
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

func (w *testbed) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *testbed) await(what string, done func() bool) {
	w.t.Helper()
	for limit := time.Now().Add(time.Minute); !done(); time.Sleep(200 * time.Millisecond) {
		if time.Now().After(limit) {
			w.t.Fatalf("timed out waiting for %s", what)
		}
	}
}

func pick[T any](dice *rand.Rand, choices ...T) T { return choices[dice.IntN(len(choices))] }

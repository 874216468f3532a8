package server

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// timeout bounds a wait for something that takes milliseconds on an idle machine.
const timeout = 2 * time.Minute

// single returns the configuration of a single-node cluster with an HTTP port.
func single(t *testing.T) Config {
	return Config{DataDir: t.TempDir(), Expect: 1, Profile: cluster.ProfileLAN, HTTP: &HTTPConfig{}}
}

func newNode(t *testing.T, cfg Config) *Node {
	t.Helper()
	n, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	return n
}

// run runs n until it is ready.  The channel gets the result of Run.
func run(ctx context.Context, t *testing.T, n *Node) <-chan error {
	t.Helper()
	stopped := make(chan error, 1)
	go func() { stopped <- n.Run(ctx) }()
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := n.Ready(limited); err != nil {
		t.Fatal(err)
	}
	return stopped
}

// startNode returns a ready node, which is closed when the test ends.
func startNode(t *testing.T, cfg Config) *Node {
	t.Helper()
	n := newNode(t, cfg)
	run(context.Background(), t, n)
	return n
}

func clientOf(t *testing.T, n *Node, proxy core.ProxyOptions) *naming.Client {
	t.Helper()
	c, err := naming.NewClient([]string{n.Addr()}, naming.ClientOptions{Timeout: timeout, Proxy: proxy})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wait[T any](t *testing.T, c <-chan T, what string) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(timeout):
		t.Fatalf("%s: not in %v", what, timeout)
		panic("not reached")
	}
}

// fetch returns the status and the body of a response.
func fetch(t *testing.T, url string) string {
	t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: timeout}
	r, err := client.Get(url)
	check(t, err)
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	check(t, err)
	return fmt.Sprintf("%d %s", r.StatusCode, body)
}

func writeFile(t *testing.T, name, text string) {
	t.Helper()
	check(t, os.WriteFile(name, []byte(text), 0o600))
}

func serveUntilEnd(t *testing.T, d *core.Daemon) {
	served := make(chan error, 1)
	go func() { served <- d.Serve(context.Background()) }()
	t.Cleanup(func() {
		d.Close()
		<-served
	})
}

// restoredCopyOf restores a backup of n, and returns the configuration of the new node.
func restoredCopyOf(t *testing.T, n *Node) Config {
	t.Helper()
	backup, err := backupOf(t.Context(), n.raft.Load(), true)
	check(t, err)
	defer backup.Release()
	file, err := os.Create(filepath.Join(t.TempDir(), "backup"))
	check(t, err)
	_, err = backup.WriteTo(file)
	check(t, err)
	check(t, file.Close())

	cfg := single(t)
	_, _, err = backups.Restore(file.Name(), cfg.DataDir)
	check(t, err)
	return cfg
}

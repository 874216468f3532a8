package main

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
)

// restate is three nodes, and one Python process that runs the calls.
type restate struct {
	settings
	processes
	keys int // number of keys; each call picks one at random
}

// restateConfig takes a node's number and the data directory.  The ports are free, since the
// network namespace is private.
const restateConfig = `node-name = "n%[1]d"
force-node-id = %[1]d
base-dir = %[2]q
auto-provision = false
disable-telemetry = true
listen-mode = "tcp"
bind-ip = "127.0.0.1"
advertised-host = "127.0.0.1"
bind-address = "127.0.0.1:512%[1]d"
advertised-address = "http://127.0.0.1:512%[1]d"
rocksdb-total-memory-size = "512 MiB"
[metadata-client]
addresses = ["http://127.0.0.1:5121", "http://127.0.0.1:5122", "http://127.0.0.1:5123"]
[admin]
bind-address = "127.0.0.1:907%[1]d"
[ingress]
bind-address = "127.0.0.1:808%[1]d"
`

// restateSettles outlasts the five seconds for which new nodes suspect each other.
const restateSettles = 8 * time.Second

func restateVersion(ctx context.Context, program string) (string, error) {
	cmd, err := isolated(ctx, os.TempDir(), program, "--version")
	if err != nil {
		return "", err
	}
	version, err := output(cmd)
	return strings.TrimSpace(version), err
}

func (r *restate) start(ctx context.Context, dir string) error {
	for i := 1; i <= 3; i++ {
		config := filepath.Join(dir, fmt.Sprint(i, ".toml"))
		if err := os.WriteFile(config, fmt.Appendf(nil, restateConfig, i, dir), 0o600); err != nil {
			return err
		}
		cmd, err := isolated(context.WithoutCancel(ctx), dir, r.restate, "--no-logo", "-c", config) // stop ends it
		if err != nil {
			return err
		}
		if _, err := r.launch(fmt.Sprint("restate", i), cmd); err != nil {
			return err
		}
	}
	service, err := r.launch("counter", exec.Command(r.python, filepath.Join(dir, "restate_counter.py")))
	if err != nil {
		return err
	}
	if err := measure.Await(ctx, func(ctx context.Context) error { return r.provision(ctx, dir) }); err != nil {
		return fmt.Errorf("provision: %w\n%s", err, r.processes[0].Tail())
	}
	if err := measure.Await(ctx, registerService); err != nil {
		return fmt.Errorf("register the counter: %w\n%s%s", err, service.Tail(), r.processes[0].Tail())
	}
	measure.Sleep(ctx, restateSettles)
	_, err = read(ctx, r)
	return err
}

func (r *restate) provision(ctx context.Context, dir string) error {
	for _, node := range r.processes[:3] {
		if !strings.Contains(node.Tail(), "Awaiting provisioning") {
			return fmt.Errorf("%s is still starting", node.Name)
		}
	}
	cmd, err := isolated(ctx, dir, r.restatectl, "--address", "http://127.0.0.1:5121", "provision", "--num-partitions", "4", "--replication", "2", "--yes")
	if err == nil {
		_, err = output(cmd)
	}
	return err
}

func registerService(ctx context.Context) error {
	var admin restateClient
	defer admin.Close()
	_, err := admin.post(ctx, "http://127.0.0.1:9071/deployments", `{"uri":"http://127.0.0.1:9080"}`)
	return err
}

func (r *restate) connect() counter { return &restateClient{keys: r.keys} }

type restateClient struct {
	transport http.Transport
	keys      int
}

func (c *restateClient) add(ctx context.Context, n int64) (int64, error) {
	reply, err := c.post(ctx, fmt.Sprintf("http://127.0.0.1:8081/Counter/key%d/add", rand.IntN(c.keys)), strconv.FormatInt(n, 10))
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(reply, 10, 64)
}

func (c *restateClient) post(ctx context.Context, url, body string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := c.transport.RoundTrip(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	reply, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode/100 != 2 {
		err = fmt.Errorf("%s: %s: %s", url, response.Status, reply)
	}
	return string(reply), err
}

func (c *restateClient) Close() error {
	c.transport.CloseIdleConnections()
	return nil
}

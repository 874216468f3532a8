// Package etcdnodes runs a cluster of etcd on this machine, as [spawn.Cluster] runs ours.
package etcdnodes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
)

// Version returns the first line of "etcd --version".
func Version(ctx context.Context, program string) (string, error) {
	out, err := exec.CommandContext(ctx, program, "--version").Output()
	version, _, _ := strings.Cut(string(out), "\n")
	return version, err
}

// Cluster is a cluster of processes on 127.0.0.1.
type Cluster struct {
	Program string
	Dir     string   // parent of the nodes' data directories
	Scheme  string   // http or https
	Flags   []string // further flags of each node

	urls, peerURLs []string
	claims         []io.Closer
	nodes          []*spawn.Process
}

// Start launches size nodes, and does not wait.  The caller calls Stop, also after an error.
func (c *Cluster) Start(size int) error {
	var urls []string
	for range 2 * size {
		port, claim, err := spawn.ClaimPort()
		if err != nil {
			return err
		}
		urls = append(urls, fmt.Sprint(c.Scheme, "://127.0.0.1:", port))
		c.claims = append(c.claims, claim)
	}
	c.urls, c.peerURLs = urls[:size], urls[size:]
	c.nodes = make([]*spawn.Process, size)
	for i := range size {
		if err := c.Launch(i); err != nil {
			return err
		}
	}
	return nil
}

// Launch starts node i, which is down, and does not wait.
func (c *Cluster) Launch(i int) (err error) {
	var members []string
	for j, url := range c.peerURLs {
		members = append(members, fmt.Sprintf("etcd%d=%s", j, url))
	}
	name := fmt.Sprint("etcd", i)
	cmd := exec.Command(c.Program, "--name", name, "--data-dir", filepath.Join(c.Dir, name),
		"--listen-client-urls", c.urls[i], "--advertise-client-urls", c.urls[i],
		"--listen-peer-urls", c.peerURLs[i], "--initial-advertise-peer-urls", c.peerURLs[i],
		"--initial-cluster", strings.Join(members, ","), "--log-level", "error")
	cmd.Args = append(cmd.Args, c.Flags...)
	cmd.Env = []string{} // none of the user's ETCD_ settings
	c.nodes[i], err = spawn.Start(name, cmd)
	return err
}

// Kill ends node i with SIGKILL.
func (c *Cluster) Kill(i int) error { return c.nodes[i].End(syscall.SIGKILL) }

// Stop ends all nodes with a signal.
func (c *Cluster) Stop(s syscall.Signal) error {
	err := spawn.EndAll(s, c.nodes...)
	for _, claim := range c.claims {
		claim.Close()
	}
	return err
}

// Addresses are the nodes' URLs for clients.
func (c *Cluster) Addresses() []string { return c.urls }

// PID is the process id of node i, which is up.
func (c *Cluster) PID(i int) int { return c.nodes[i].PID() }

// Signal sends a signal to node i.
func (c *Cluster) Signal(i int, s syscall.Signal) error { return c.nodes[i].Signal(s) }

// Leader returns the index of the leader, or an error while the cluster is still forming.
func (c *Cluster) Leader(ctx context.Context, client *clientv3.Client) (int, error) {
	for i, url := range c.urls {
		status, err := client.Status(ctx, url)
		if err != nil {
			return 0, fmt.Errorf("%w\n%s", err, c.nodes[i].Tail())
		}
		if status.Leader == status.Header.MemberId {
			return i, nil
		}
	}
	return 0, errors.New("no leader")
}

package spawn

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/ports"
)

// Cluster runs its nodes as child processes.  Each node has its own loopback address, from 127.0.0.1
// up, and all use the same ports, like machines on a network.  If 127.0.0.1 is the only loopback
// address, as on macOS, each node has its own ports instead.
type Cluster struct {
	Program string // path of the pyro-cluster executable
	Dir     string // parent of the nodes' data directories
	Profile string // timeout profile; empty means lan
	Logs    string // directory for the nodes' log files; empty means no files
	// Supervised starts the nodes with [StartSupervised].
	Supervised bool
	// Flags are more flags for the nodes that are launched from now on.
	Flags []string
	// NodeFlags, if not nil, returns further flags for node i, each time that it is launched.
	NodeFlags func(i int) []string
	// Front, if not nil, gets node i's addresses for clients and for other nodes, and returns the
	// addresses that it should advertise instead.
	Front func(i int, clients, nodes string) (frontClients, frontNodes string, err error)
	// Machines are addresses of machines, see package machines: one for each node, and one more for
	// LaunchCopy.  Without them all nodes run on loopback addresses of this machine.
	Machines []string
	// Command returns a command that runs a program on one of Machines.
	Command func(machine string, args ...string) *exec.Cmd

	layout layout
	front  []front
	nodes  []*Process // nil while a node is down
}

// front are the addresses that a node advertises.
type front struct{ clients, nodes string }

// Start starts size nodes and waits until all are ready.
func (c *Cluster) Start(ctx context.Context, size int) error {
	var err error
	if c.Machines != nil {
		c.layout = onHosts(c.Machines[:size], 9090)
	} else {
		c.layout, err = onLoopback(size)
		if err != nil {
			return err
		}
	}
	for i, at := range c.layout.nodes {
		f := at.front()
		if c.Front != nil {
			if f.clients, f.nodes, err = c.Front(i, f.clients, f.nodes); err != nil {
				return err
			}
		}
		c.front = append(c.front, f)
	}
	c.nodes = make([]*Process, size)
	for i := range size {
		if err := c.Launch(i); err != nil {
			return err
		}
	}
	for i := range size {
		if err := c.AwaitReady(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

// Launch starts node i, which is down, and does not wait.
func (c *Cluster) Launch(i int) error {
	var flags []string
	if c.NodeFlags != nil {
		flags = c.NodeFlags(i)
	}
	p, err := c.launch(filepath.Base(c.DataDir(i)), c.DataDir(i), c.layout.nodes[i], c.front[i], flags...)
	c.nodes[i] = p
	return err
}

// DataDir returns the data directory of node i.
func (c *Cluster) DataDir(i int) string { return filepath.Join(c.Dir, fmt.Sprintf("node%d", i+1)) }

// CopyData copies the data directory of node i, which must be down or paused, to dir.
func (c *Cluster) CopyData(i int, dir string) error {
	return os.CopyFS(dir, os.DirFS(c.DataDir(i)))
}

// LaunchCopy starts a process on a copy of a node's data directory, on a host of its own, as a
// cloned machine would.  The caller ends it.
func (c *Cluster) LaunchCopy(dir string) (*Process, error) {
	at := place{"127.0.1.1", c.layout.nodes[0].port}
	if c.Machines != nil {
		at.host = c.Machines[c.Size()]
	}
	return c.launch("copy", dir, at, at.front())
}

func (c *Cluster) launch(name, dir string, at place, own front, flags ...string) (*Process, error) {
	var peers []string
	for _, f := range c.front {
		peers = append(peers, f.nodes)
	}
	profile := c.Profile
	if profile == "" {
		profile = "lan"
	}
	args := []string{"server", "--data-dir", dir, "--host", at.host,
		"--port", strconv.Itoa(at.port), "--udp-port", strconv.Itoa(at.port + udpOffset), "--raft-port", strconv.Itoa(at.port + raftOffset),
		"--http-port", strconv.Itoa(at.port + httpOffset), "--advertise", own.clients, "--raft-advertise", own.nodes,
		"--expect", strconv.Itoa(c.Size()), "--join", strings.Join(peers, ","), "--profile", profile}
	args = slices.Concat([]string{c.Program}, args, c.Flags, flags)
	cmd := exec.Command(args[0], args[1:]...)
	if c.Machines != nil {
		cmd = c.Command(at.host, args...)
	}
	start := Start
	if c.Supervised {
		start = StartSupervised
	}
	if c.Logs == "" {
		return start(name, cmd)
	}
	log, err := os.OpenFile(filepath.Join(c.Logs, name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	cmd.Stderr = log
	p, err := start(name, cmd)
	if err != nil {
		return nil, errors.Join(err, log.Close())
	}
	go func() {
		<-p.done
		log.Close()
	}()
	return p, nil
}

// AwaitReady waits until node i says that it is ready.
func (c *Cluster) AwaitReady(ctx context.Context, i int) error {
	_, err := c.nodes[i].Line(ctx, "ready")
	return err
}

// Kill ends node i with SIGKILL.
func (c *Cluster) Kill(i int) error { return c.End(i, syscall.SIGKILL) }

// End ends node i with a signal, as [Process.End] does.
func (c *Cluster) End(i int, s syscall.Signal) error {
	p := c.nodes[i]
	c.nodes[i] = nil
	return p.End(s)
}

// PID is the process id of node i, which is up.
func (c *Cluster) PID(i int) int { return c.nodes[i].PID() }

// Signal sends a signal to node i.
func (c *Cluster) Signal(i int, s syscall.Signal) error { return c.nodes[i].Signal(s) }

// Stop ends all nodes with a signal.
func (c *Cluster) Stop(s syscall.Signal) error {
	err := EndAll(s, c.nodes...)
	clear(c.nodes)
	c.layout.release()
	return err
}

// Size is the number of nodes.
func (c *Cluster) Size() int { return len(c.nodes) }

// Tail is the end of node i's output.
func (c *Cluster) Tail(i int) string {
	if c.nodes[i] == nil {
		return "(down)"
	}
	return c.nodes[i].Tail()
}

// Addresses are the nodes' host:port for clients.
func (c *Cluster) Addresses() []string {
	var a []string
	for _, f := range c.front {
		a = append(a, f.clients)
	}
	return a
}

// Index returns the index of the node with the given client address, or -1.
func (c *Cluster) Index(address string) int { return slices.Index(c.Addresses(), address) }

// PyroEnv is what a stock Pyro5 program needs in its environment to find any living node: plain
// addresses to ask by UDP (Pyro5 docs, "Name Server").
func (c *Cluster) PyroEnv() []string {
	return []string{
		"PYRO_NS_HOST=" + c.layout.nodes[0].host,
		"PYRO_NS_PORT=" + strconv.Itoa(c.layout.nodes[0].port),
		"PYRO_NS_BCPORT=" + strconv.Itoa(c.layout.lookupPort),
		"PYRO_BROADCAST_ADDRS=" + strings.Join(c.layout.lookupHosts, ","),
	}
}

// ClaimPort returns a port of 127.0.0.1 for a server that needs the same one after a restart.
// It and the next port are reserved until claim is closed.
func ClaimPort() (port int, claim io.Closer, err error) {
	return ports.Reserve(nil, 1)
}

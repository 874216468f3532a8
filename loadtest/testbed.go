package loadtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/link"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// spawnedGroup is the object group of a spawned target.
const spawnedGroup = "loadtest"

// testbed is what a run spawns: nodes, and test servers or the user's programs, as child
// processes.  Their data is in a temporary directory.
type testbed struct {
	cfg   *Config
	dir   *spawn.Dir
	nodes *spawn.Cluster
	names *naming.Client
	pki   pki
	prober

	copies       []*programCopy // instances of the user's programs
	replicated   *program       // the program with a primary; nil unless a fault targets the primary
	readyTimeout time.Duration  // time for a program to become ready
	abort        func(error)    // cuts the run short

	matchedWorkers sync.Map // the names of the workers that were seen to be processes of a program

	mu       sync.Mutex // protects the maps, exited and nodeLink; not held while a process starts or ends
	down     map[string]bool
	paused   map[string]bool
	exited   error       // first unexpected exit of a program
	nodeLink []nodeLinks // proxies in front of the nodes; empty without network faults
	servers  []*server
}

// server is one object server.
type server struct {
	name    string
	python  bool
	port    int       // chosen at its first start and kept
	claim   io.Closer // reserves the port
	process *spawn.Process
	link    *link.Proxy // proxy in front of the server; nil without network faults
	log     *os.File    // receives stderr; nil without --logs
}

// address returns the host:port that clients dial.
func (s *server) address() string {
	if s.link != nil {
		return s.link.Addr()
	}
	return net.JoinHostPort("127.0.0.1", strconv.Itoa(s.port))
}

// nodeLinks are the proxies in front of a node's two ports.
type nodeLinks struct{ clients, nodes *link.Proxy }

// startTestbed starts everything.  The caller calls close, also after an error.  abort is called when
// a program exits by itself.
func startTestbed(ctx context.Context, cfg *Config, abort func(error)) (*testbed, error) {
	w := &testbed{cfg: cfg, abort: abort, down: map[string]bool{}, paused: map[string]bool{}}
	w.readyTimeout = cmp.Or(cfg.ReadyTimeout, readyTimeout)
	var err error
	if w.dir, err = spawn.TempDir("pyro-cluster-loadtest-"); err != nil {
		return w, err
	}
	w.nodes = &spawn.Cluster{Program: cfg.Program, Dir: w.dir.Path, Logs: cfg.Logs, Supervised: true}
	if cfg.Logs != "" {
		if err := os.MkdirAll(cfg.Logs, 0o777); err != nil {
			return w, fmt.Errorf("--logs: %w", err)
		}
	}
	if cfg.Secure {
		if err := w.secure(ctx); err != nil {
			return w, err
		}
	}
	if cfg.linkFaults() {
		w.nodes.Front = w.frontNode
	}
	starting, cancel := context.WithTimeout(ctx, 4*startTimeout) // nodes also have to find each other
	defer cancel()
	if err := w.nodes.Start(starting, cfg.spawn.Nodes); err != nil {
		return w, err
	}
	if w.names, err = naming.NewClient(w.nodes.Addresses(), naming.ClientOptions{Timeout: cfg.Timeout, Proxy: w.proxy}); err != nil {
		return w, err
	}
	if !cfg.hasTestServers() {
		return w, w.startPrograms(ctx)
	}
	if err := writeScripts(w.dir.Path); err != nil {
		return w, err
	}
	for i := range cfg.spawn.Replicas {
		w.servers = append(w.servers, &server{name: prefixReplica + strconv.Itoa(i+1)})
	}
	for i := range cfg.spawn.Python {
		w.servers = append(w.servers, &server{name: prefixPython + strconv.Itoa(i+1), python: true})
	}
	if err := w.startServers(ctx); err != nil || !cfg.replicated() || cfg.spawn.Python == 0 {
		return w, err
	}
	return w, w.replicate(ctx)
}

func (w *testbed) startServers(ctx context.Context) error {
	errs := make([]error, len(w.servers))
	var wg sync.WaitGroup
	for i, s := range w.servers {
		wg.Go(func() { errs[i] = w.startServer(ctx, s) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// startTimeout bounds how long a process may take until it serves.
const startTimeout = 30 * time.Second

func (w *testbed) ledgerPath(name string) string { return filepath.Join(w.dir.Path, name+".ledger") }

func (w *testbed) ledgerPaths() (paths []string) {
	for _, s := range w.servers {
		if !s.python {
			paths = append(paths, w.ledgerPath(s.name))
		}
	}
	return paths
}

// frontNode puts proxies in front of a node.
func (w *testbed) frontNode(i int, clients, nodes string) (frontClients, frontNodes string, err error) {
	host, _, _ := net.SplitHostPort(clients)
	asNode, err := w.pki.asNode(host)
	if err != nil {
		return "", "", err
	}
	var l nodeLinks
	if l.clients, err = link.Listen(link.Options{Listen: net.JoinHostPort(host, "0"), Backend: clients, Frames: true}); err != nil {
		return "", "", err
	}
	if l.nodes, err = link.Listen(link.Options{Listen: net.JoinHostPort(host, "0"), Backend: nodes, From: w.dialler, Decrypt: asNode}); err != nil {
		return "", "", errors.Join(err, l.clients.Close())
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.nodeLink = append(w.nodeLink, l)
	return l.clients.Addr(), l.nodes.Addr(), nil
}

// dialler identifies the dialing node by the advertised address in a connection's first bytes.
func (w *testbed) dialler(first []byte) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, l := range w.nodeLink {
		if strings.Contains(string(first), l.nodes.Addr()) {
			return nodeName(i)
		}
	}
	return ""
}

func nodeName(i int) string { return prefixNode + strconv.Itoa(i+1) }

// startServer starts an object server and waits until it serves.
func (w *testbed) startServer(ctx context.Context, s *server) error {
	if s.port == 0 {
		var err error
		if s.port, s.claim, err = spawn.ClaimPort(); err != nil {
			return err
		}
	}
	if s.link == nil && w.cfg.linkFaults() {
		var err error
		if s.link, err = link.Listen(link.Options{Listen: "127.0.0.1:0", Backend: s.address(), Frames: true}); err != nil {
			return err
		}
	}
	if s.log == nil && w.cfg.Logs != "" {
		var err error
		if s.log, err = os.OpenFile(filepath.Join(w.cfg.Logs, s.name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600); err != nil {
			return err
		}
	}
	cmd := w.command(s)
	if s.log != nil {
		cmd.Stderr = s.log
	}
	p, err := spawn.StartSupervised(s.name, cmd)
	if err != nil {
		return err
	}
	s.process = p
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	_, err = p.Line(ctx, "serving")
	return err
}

// reference is the address of the group.
func (w *testbed) reference() python.Reference {
	return python.Reference{Protocol: "PYRONAME", Object: spawnedGroup}
}

// ledgers returns the ledgers of all object servers.  The servers must have stopped.
func (w *testbed) ledgers() []iter.Seq2[ledger.ID, error] {
	var all []iter.Seq2[ledger.ID, error]
	for _, s := range w.servers {
		all = append(all, ledger.ReadFile(w.ledgerPath(s.name)))
	}
	return all
}

// stopServers shuts the object servers down gracefully, so that they finish their running calls.
func (w *testbed) stopServers() error {
	var ps []*spawn.Process
	for _, s := range w.servers {
		if !w.isDown(s.name) {
			ps = append(ps, s.process)
		}
		w.mark(w.down, s.name, true)
	}
	return w.excuseExit(spawn.EndAll(syscall.SIGTERM, ps...))
}

// excuseExit drops the error of a test server's exit if faults have left the nodes no quorum.  The server then
// cannot leave its group, and says so with its exit code.
func (w *testbed) excuseExit(err error) error {
	if !w.hasQuorum() {
		return nil
	}
	return err
}

// stopNodes shuts the nodes down gracefully.
func (w *testbed) stopNodes() error { return w.nodes.Stop(syscall.SIGTERM) }

// close kills all remaining processes, and removes the temporary directory.
func (w *testbed) close() error {
	var ps []*spawn.Process
	for _, s := range w.servers {
		if s.process != nil {
			ps = append(ps, s.process)
		}
	}
	errs := []error{spawn.EndAll(syscall.SIGKILL, ps...), w.endPrograms(context.Background(), syscall.SIGKILL)}
	if w.names != nil {
		w.names.Close()
	}
	if w.nodes != nil {
		errs = append(errs, w.nodes.Stop(syscall.SIGKILL))
	}
	for _, s := range w.servers {
		if s.link != nil {
			errs = append(errs, s.link.Close())
		}
		if s.log != nil {
			errs = append(errs, s.log.Close())
		}
		if s.claim != nil {
			errs = append(errs, s.claim.Close())
		}
	}
	for _, l := range w.nodeLink {
		errs = append(errs, l.clients.Close(), l.nodes.Close())
	}
	if w.dir != nil {
		errs = append(errs, w.dir.Remove())
	}
	return errors.Join(errs...)
}

func (w *testbed) isDown(name string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.down[name]
}

func (w *testbed) mark(set map[string]bool, name string, is bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	set[name] = is
}

package loadtest

import (
	_ "embed"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/servant"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/counter"
)

// The Python servers, which import each other under these names.
const (
	scriptServant = "servant.py"
	scriptCounter = "counter.py"
	scriptServed  = "served.py"
)

//go:embed served.py
var servedPython []byte

// writeScripts puts the Python servers into a directory.
func writeScripts(dir string) error {
	var errs []error
	for name, source := range map[string][]byte{scriptServant: servant.Python, scriptCounter: counter.Python, scriptServed: servedPython} {
		errs = append(errs, os.WriteFile(filepath.Join(dir, name), source, 0o600))
	}
	return errors.Join(errs...)
}

// command returns the command that runs an object server.
func (w *testbed) command(s *server) *exec.Cmd {
	c := w.cfg
	nodes := strings.Join(w.nodes.Addresses(), ",")
	padding := strconv.Itoa(c.spawn.StateBytes)
	script := func(name string, args ...string) []string {
		return append([]string{c.Python, "-B", filepath.Join(w.dir.Path, name)}, args...)
	}
	var args []string
	advertise := "--advertise"
	switch {
	case s.python && c.spawn.Package && c.replicated():
		args = script(scriptServed, "--ns", nodes, "--padding", padding)
	case s.python && c.spawn.Package:
		args = script(scriptServed, "--ns", nodes, "--ledger", w.ledgerPath(s.name), "--contract", c.Contract)
	case s.python && c.replicated():
		args = script(scriptCounter, "--padding", padding)
	case s.python:
		args = script(scriptServant, "--group", spawnedGroup, "--member", s.name, "--host", "127.0.0.1", "--ledger", w.ledgerPath(s.name))
		for _, address := range w.nodes.Addresses() {
			host, port, _ := net.SplitHostPort(address)
			args = append(args, "--ns-host", host, "--ns-port", port)
		}
		advertise = "--nat"
	case c.replicated():
		args = []string{c.Program, "loadtest", "counter", "--ns", nodes, "--padding", padding, "--primary=" + strconv.FormatBool(c.spawn.Mode == modePrimary)}
	default:
		args = []string{
			c.Program, "loadtest", "serve", "--group", spawnedGroup, "--member", s.name, "--ns", nodes, "--host", "127.0.0.1", "--ledger", w.ledgerPath(s.name),
		}
		if c.Contract == contractOnce {
			args = append(args, "--answers", w.dir.Path, "--ledgers", strings.Join(w.ledgerPaths(), ","))
		}
	}
	args = append(args, "--port", strconv.Itoa(s.port))
	if s.link != nil {
		args = append(args, advertise, s.address())
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = append(envWithoutSettings(), w.pki.env(testerIdentity)...)
	return cmd
}

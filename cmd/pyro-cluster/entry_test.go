package main

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testcert"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
)

// TestWhyNotIn starts nodes that cannot get into a cluster.  Each says so in its own log, once and
// with the reason; a node that forms a cluster as it should warns of nothing.
func TestWhyNotIn(t *testing.T) {
	t.Parallel()
	program, dir := e2e.Program(t), t.TempDir()
	node := func(name string, port int, flags ...string) *spawn.Process {
		args := append([]string{"server", "--data-dir", filepath.Join(dir, name), "--port", fmt.Sprint(port), "--profile", "lan", "--log-level", "warn"}, flags...)
		p, err := spawn.Start(name, exec.Command(program, args...))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { p.End(syscall.SIGKILL) })
		return p
	}
	ports := func() int { return testport.Reserve(t, 1, 2, 3) }
	at := func(port int) string { return join("localhost", port) }

	healthy := ports()
	well := node("healthy", healthy, "--expect", "1")
	if _, err := well.Line(t.Context(), "ready"); err != nil {
		t.Fatal(err)
	}
	authority := testcert.New(t, "authority")
	secured := func(name string, hosts ...string) []string {
		cert, key := authority.Issue(t, name, append(hosts, cluster.DefaultNodeURI)...)
		return []string{"--node-cert", cert, "--node-key", key, "--node-ca", authority.File}
	}
	secure := ports()
	node("secure", secure, append(secured("secure", "localhost"), "--expect", "1")...)
	forming, other, uneven, odd := ports(), ports(), ports(), ports()
	bothForming := fmt.Sprintf("%s,%s", at(forming+2), at(other+2))
	bothUneven := fmt.Sprintf("%s,%s", at(uneven+2), at(odd+2))
	node("forming", forming, "--expect", "2", "--join", bothForming)
	node("uneven", uneven, "--expect", "2", "--join", bothUneven)

	unused := at(testport.Reserve(t))
	tests := []struct {
		name  string
		port  int
		flags []string
		want  string // a regular expression for the reason
	}{
		{"no such host", ports(), []string{"--join", "nobody.invalid:9092"}, `nobody\.invalid:9092: (no such host|the name cannot be resolved: .*): .*check --join`},
		{"nobody there", ports(), []string{"--join", unused}, unused + `: nobody listens there: start that node, or check --join`},
		{"a web server", ports(), []string{"--join", at(healthy + 3)}, at(healthy+3) + `: another service answers there: .*--raft-port`},
		{"the port for clients", ports(), []string{"--join", at(healthy)}, at(healthy) + `: another service answers there: .*--raft-port`},
		{"its own address alone", 0, []string{"--expect", "2"}, `--join names no node but this one`},
		{"an address where others do not reach it", ports(), []string{"--join", at(healthy + 2), "--raft-advertise", unused},
			`node n-\w+ cannot reach this one at ` + unused + `: nobody listens there: check --raft-advertise`},
		{"the address of another node", ports(), []string{"--join", at(healthy + 2), "--raft-advertise", at(healthy + 2)},
			`advertises ` + at(healthy+2) + `, where node n-\w+ answers: check --raft-advertise`},
		{"such an address in a new cluster", other, []string{"--expect", "2", "--join", bothForming, "--raft-advertise", unused},
			`node n-\w+ cannot reach this one at ` + unused + `: nobody listens there`},
		{"another --expect", odd, []string{"--expect", "3", "--join", bothUneven}, `has --expect 2, this one 3`},
		{"a certificate without its address", ports(), append(secured("elsewhere", "elsewhere.example.org"), "--join", at(secure+2)),
			`node n-\w+ cannot reach this one at localhost:\d+: .*certificate is valid for elsewhere\.example\.org, not localhost`},
	}
	nodes := make([]*spawn.Process, len(tests))
	for i, tt := range tests {
		if tt.port == 0 {
			tt.port = ports()
			tt.flags = append(tt.flags, "--join", at(tt.port+2))
		}
		nodes[i] = node(strings.ReplaceAll(tt.name, " ", "-"), tt.port, tt.flags...)
	}
	// The one with the wrong address may have formed the cluster itself, and even lead it.
	const warning = `"cluster: this node `
	end := time.Now().Add(deadline)
	for i, tt := range tests {
		line := regexp.MustCompile(`level=WARN msg=` + warning + `[^"]*" node=n-\w+ why="[^"]*` + tt.want)
		tick := time.NewTicker(20 * time.Millisecond)
		for ; !line.MatchString(nodes[i].Tail()); <-tick.C {
			if time.Now().After(end) {
				t.Errorf("%s: want a line %s, got\n%s", tt.name, line, nodes[i].Tail())
				break
			}
		}
		tick.Stop()
		if n := strings.Count(nodes[i].Tail(), warning); n > 2 {
			t.Errorf("%s: %d warnings within seconds:\n%s", tt.name, n, nodes[i].Tail())
		}
	}
	for line := range strings.Lines(well.Tail()) {
		if strings.Contains(line, "level=") && !strings.Contains(line, "the disk of the data directory") { // a warning about the disk may be true
			t.Errorf("a healthy node warns: %s", line)
		}
	}
}

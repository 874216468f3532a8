package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testcert"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// oneNode returns the arguments for a cluster of one on free ports.
func oneNode(dir string, args ...string) []string {
	return append([]string{"server", "--data-dir", dir, "--port", "0", "--raft-port", "0", "--http-port", "0",
		"--profile", "lan", "--expect", "1", "--log-level", "error"}, args...)
}

// uriOf is the address in the line that the server prints.
func uriOf(t *testing.T, line string) python.URI {
	t.Helper()
	uri, err := python.ParseURI(strings.TrimPrefix(line, "URI = "))
	if err != nil {
		t.Fatalf("line %q: %v", line, err)
	}
	return uri
}

// TestDatagramsOnLoopback: on loopback a node answers no datagrams unless told to, as Pyro5's name
// server.
func TestDatagramsOnLoopback(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name string
		args []string
		want int
	}{
		{"localhost", nil, 0},
		{"loopback", []string{"--host", "127.0.0.2"}, 0},
		{"loopback, told to", []string{"--host", "127.0.0.2", "--udp-port", "9091"}, 9091},
		{"another address", []string{"--host", "192.0.2.1", "--insecure"}, 9091},
		{"another address, told not to", []string{"--host", "192.0.2.1", "--insecure", "--udp-port", "0"}, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			f := &serverFlags{secure: new(env.Security), profile: "lan", logLevel: "error", logFormat: "text"}
			cmd := &cobra.Command{}
			f.add(cmd)
			if err := cmd.ParseFlags(append([]string{"--data-dir", "d", "--expect", "1"}, tt.args...)); err != nil {
				t.Fatal(err)
			}
			f.followPorts(cmd.Flags())
			cfg, err := f.config(cmd)
			if err != nil || cfg.BroadcastPort != tt.want {
				t.Errorf("%q: got port %d, %v, want %d", tt.args, cfg.BroadcastPort, err, tt.want)
			}
		})
	}
}

// TestPorts: the ports of one node stay together, so that two nodes on a machine differ in one
// flag.
func TestPorts(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		args []string
		want [4]int
	}{
		{nil, [4]int{9090, 9091, 9092, 9093}},
		{[]string{"--port", "7000"}, [4]int{7000, 7001, 7002, 7003}},
		{[]string{"--port", "7000", "--raft-port", "8000"}, [4]int{7000, 7001, 8000, 7003}},
		{[]string{"--port", "0"}, [4]int{0, 9091, 9092, 9093}},
	} {
		f := &serverFlags{secure: new(env.Security), profile: "lan", logLevel: "error", logFormat: "text"}
		cmd := &cobra.Command{}
		f.add(cmd)
		if err := cmd.ParseFlags(append([]string{"--data-dir", "d", "--expect", "1", "--host", "192.0.2.1", "--insecure"}, tt.args...)); err != nil {
			t.Fatal(err)
		}
		f.followPorts(cmd.Flags())
		cfg, err := f.config(cmd)
		if got := [4]int{cfg.Port, cfg.BroadcastPort, cfg.RaftPort, f.httpPort}; err != nil || got != tt.want {
			t.Errorf("%q: got ports %v, %v, want %v", tt.args, got, err, tt.want)
		}
	}
}

func TestServerAlone(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ports := testport.Reserve(t, 1)
	c := start(t, oneNode(dir, "--udp-port", fmt.Sprint(ports), "--http-port", fmt.Sprint(ports+1))...)
	uri := uriOf(t, c.line("URI = "))
	c.line("ready")
	ns := join(uri.Host, uri.Port)
	must(t, "ns", "register", "bank", "PYRO:bank@localhost:7000", "--ns", ns)
	if got := must(t, "cluster", "leader", "--ns", ns); got != ns {
		t.Errorf("leader: got %s, want %s", got, ns)
	}
	eventually(t, "readyz", "200 ok\n", func() string { return fetch(t, "http://"+join("localhost", ports+1)+"/readyz") })
	if got := broadcast(t, ports); got != uri.String() {
		t.Errorf("answer to a broadcast: got %q, want %q", got, uri)
	}
	// Another process on the same directory.
	r := cli(t, oneNode(dir)...)
	if want := "stop the other process, or choose another --data-dir"; r.code != env.ExitFailed || !strings.HasSuffix(r.lastLine(), want) {
		t.Errorf("second node on the directory: exit %d, %q; want 1 and ... %q", r.code, r.lastLine(), want)
	}
	if r := c.stop(); r.code != env.ExitOK {
		t.Fatalf("stopped: exit %d, stderr %q", r.code, r.stderr)
	}

	// Again, with the directory alone.
	c = start(t, "server", "--data-dir", dir, "--port", fmt.Sprint(uri.Port), "--raft-port", "0", "--http-port", "0", "--log-level", "error")
	c.line("ready")
	if got := must(t, "ns", "lookup", "bank", "--ns", ns); got != "PYRO:bank@localhost:7000" {
		t.Errorf("lookup after a restart: got %q", got)
	}
}

// broadcast asks the UDP responder as a stock client does; a datagram may get lost while the node
// is not ready.
func broadcast(t *testing.T, port int) string {
	t.Helper()
	c, err := net.Dial("udp", join("127.0.0.1", port))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	buf := make([]byte, 100)
	for end := time.Now().Add(deadline); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if _, err := c.Write([]byte("GET_NSURI")); err != nil {
			t.Fatal(err)
		}
		c.SetReadDeadline(time.Now().Add(200 * time.Millisecond))
		if n, err := c.Read(buf); err == nil {
			return string(buf[:n])
		}
	}
	return "silence"
}

// TestServerWithoutQuorum is one node of two: alive, not ready, silent, and clients are told to go
// elsewhere.
func TestServerWithoutQuorum(t *testing.T) {
	t.Parallel()
	p := testport.Reserve(t, 1, 2, 3, 4)
	raft, other := join("localhost", p), join("localhost", p+4)
	c := start(t, "server", "--data-dir", t.TempDir(), "--port", fmt.Sprint(p+1), "--raft-port", fmt.Sprint(p), "--http-port", fmt.Sprint(p+2),
		"--udp-port", fmt.Sprint(p+3), "--expect", "2", "--join", raft+","+other, "--log-level", "error")
	c.line("URI = ")
	http := "http://" + join("localhost", p+2)
	if got := fetch(t, http+"/livez"); got != "200 ok\n" {
		t.Errorf("livez: got %q", got)
	}
	for _, path := range []string{"/readyz", "/readyz?verbose"} {
		got := fetch(t, http+path)
		t.Logf("%s: %q", path, got)
		if !strings.HasPrefix(got, "503 ") {
			t.Errorf("%s: got %q, want 503 and a reason", path, got)
		}
	}
	r := cli(t, "ns", "ping", "--ns", join("localhost", p+1), "--timeout", "500ms")
	if r.code != env.ExitUnreachable || strings.Count(r.stderr, "\n") != 1 {
		t.Errorf("ping: exit %d, stderr %q; want 3 and one line", r.code, r.stderr)
	}
	udp, err := net.Dial("udp", join("127.0.0.1", p+3))
	if err != nil {
		t.Fatal(err)
	}
	defer udp.Close()
	udp.Write([]byte("GET_NSURI"))
	udp.SetReadDeadline(time.Now().Add(300 * time.Millisecond))
	if n, err := udp.Read(make([]byte, 100)); err == nil {
		t.Errorf("a node without a quorum answered a broadcast with %d bytes", n)
	}
	if r := c.stop(); r.code != env.ExitOK {
		t.Errorf("stopped: exit %d, stderr %q", r.code, r.stderr)
	}
}

// TestServerDamaged changes a byte in each file of a data directory in turn.
func TestServerDamaged(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := start(t, oneNode(dir)...)
	c.line("ready")
	c.stop()
	for _, name := range []string{"node.json", "raft.db"} {
		t.Run(name, func(t *testing.T) {
			copied := filepath.Join(t.TempDir(), "data")
			if err := os.CopyFS(copied, os.DirFS(dir)); err != nil {
				t.Fatal(err)
			}
			file := filepath.Join(copied, name)
			data, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			half := data[:len(data)/2]
			if err := os.WriteFile(file, half, 0o600); err != nil {
				t.Fatal(err)
			}
			r := cli(t, oneNode(copied)...)
			t.Logf("%s", r.lastLine())
			if r.code != env.ExitDamaged || !strings.HasPrefix(r.lastLine(), "pyro-cluster: server: ") || !strings.Contains(r.lastLine(), file) {
				t.Errorf("cut in half: exit %d, %q; want 6 and a line that names %s", r.code, r.lastLine(), file)
			}
			if after, err := os.ReadFile(file); err != nil || !bytes.Equal(after, half) {
				t.Errorf("the damaged file was changed (%v)", err)
			}
		})
	}
}

// TestServerWrongCluster lets a node with data of one cluster look for nodes of another.
func TestServerWrongCluster(t *testing.T) {
	t.Parallel()
	p := testport.Reserve(t, 1, 2)
	first, second := t.TempDir(), t.TempDir()
	// The second node needs a peer: one that can elect itself has a cluster, and goes on with it.
	peers := join("localhost", p+1) + "," + join("localhost", p+2)
	one := start(t, oneNode(second, "--expect", "2", "--join", peers, "--raft-port", fmt.Sprint(p+1))...)
	other := start(t, oneNode(t.TempDir(), "--expect", "2", "--join", peers, "--raft-port", fmt.Sprint(p+2))...)
	one.line("ready")
	other.line("ready")
	one.stop()
	other.stop()
	a := start(t, oneNode(first, "--raft-port", fmt.Sprint(p))...)
	a.line("ready")
	b := start(t, oneNode(second, "--raft-port", fmt.Sprint(p+1), "--join", join("localhost", p))...)
	r := b.wait()
	t.Logf("%s", r.lastLine())
	if r.code != env.ExitRefused || !strings.HasSuffix(r.lastLine(), "check --join and --data-dir") {
		t.Errorf("exit %d, %q; want 5 and a line about the cluster", r.code, r.lastLine())
	}
}

// TestServerRemoved takes a node out of a cluster: it ends by itself, now and whenever it is
// started again.
func TestServerRemoved(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p := testport.Reserve(t, 1, 2)
	raft := fmt.Sprintf("localhost:%d,localhost:%d,localhost:%d", p, p+1, p+2)
	node := func(i int) *command {
		return start(t, "server", "--data-dir", filepath.Join(dir, fmt.Sprint(i)), "--port", "0", "--raft-port", fmt.Sprint(p+i), "--http-port", "0",
			"--profile", "lan", "--expect", "3", "--join", raft, "--log-level", "error")
	}
	nodes := []*command{node(0), node(1), node(2)}
	var addresses []string
	for _, n := range nodes {
		uri := uriOf(t, n.line("URI = "))
		addresses = append(addresses, join(uri.Host, uri.Port))
		n.line("ready")
	}
	ns := strings.Join(addresses[:2], ",")
	var id string
	for _, n := range publishedNodes(t, ns, 3) {
		if n.PyroAddress == addresses[2] {
			id = n.ID
		}
	}
	must(t, "cluster", "remove", id, "--ns", ns)
	const hintRemove = `keep its directory until "pyro-cluster cluster members" at the other nodes no longer lists it; then give it an empty --data-dir to join anew`
	want := "pyro-cluster: server: this node was removed from the cluster: " + id + ": " + hintRemove
	if r := nodes[2].wait(); r.code != env.ExitRefused || r.lastLine() != want {
		t.Errorf("removed node: exit %d, %q; want 5 and %q", r.code, r.lastLine(), want)
	}
	// Started again it hears it from whom it asks first.
	r := node(2).wait()
	reason := "this node was removed from the cluster"
	if r.code != env.ExitRefused || !strings.Contains(r.lastLine(), reason) || !strings.HasSuffix(r.lastLine(), hintRemove) {
		t.Errorf("removed node, started again: exit %d, %q; want 5 and ... %q ... %q", r.code, r.lastLine(), reason, hintRemove)
	}
	publishedNodes(t, ns, 2)
}

// TestNodeTLS starts two nodes that authenticate each other, and keeps a third with a certificate
// of another CA out.
func TestNodeTLS(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ours, theirs := testcert.New(t, "ours"), testcert.New(t, "theirs")
	p := testport.Reserve(t, 1, 2)
	nodes := fmt.Sprintf("localhost:%d,localhost:%d", p, p+1)
	node := func(i int, a *testcert.Authority, args ...string) []string {
		cert, key := a.Issue(t, fmt.Sprintf("node%d", i), "localhost", cluster.DefaultNodeURI)
		return append([]string{"server", "--data-dir", filepath.Join(dir, fmt.Sprint("data", i)), "--port", "0", "--raft-port", fmt.Sprint(p + i),
			"--http-port", "0", "--profile", "lan", "--join", nodes, "--node-cert", cert, "--node-key", key, "--node-ca", a.File, "--log-level", "error"}, args...)
	}
	a, b := start(t, node(0, ours, "--expect", "2")...), start(t, node(1, ours, "--expect", "2")...)
	uri := uriOf(t, a.line("URI = "))
	a.line("ready")
	b.line("ready")
	stranger := start(t, node(2, theirs)...)
	stranger.line("URI = ")
	ns := join(uri.Host, uri.Port)
	for _, n := range publishedNodes(t, ns, 2) {
		if n.Role == "nonvoter" {
			t.Errorf("node %+v is no voter", n)
		}
	}
	r := stranger.stop()
	if r.code != env.ExitOK && r.code != env.ExitRefused && r.code != env.ExitFailed {
		t.Errorf("stranger: exit %d, stderr %q", r.code, r.stderr)
	}
	for l := range stranger.lines {
		if l == "ready" {
			t.Error("a node with a foreign certificate got ready")
		}
	}
}

// publishedNodes waits until that many nodes are members and known to clients.
func publishedNodes(t *testing.T, ns string, want int) []naming.NodeInfo {
	t.Helper()
	var text string
	for end := time.Now().Add(deadline); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		r := cli(t, "cluster", "members", "-o", "json", "--ns", ns)
		if text = r.stdout + r.stderr; r.code != env.ExitOK { // as during an election
			continue
		}
		var nodes []naming.NodeInfo
		if err := json.Unmarshal([]byte(r.stdout), &nodes); err != nil {
			t.Fatal(err)
		}
		if len(nodes) == want && !slices.ContainsFunc(nodes, func(n naming.NodeInfo) bool { return n.PyroAddress == "" }) {
			return nodes
		}
	}
	t.Fatalf("members: got %s, want %d with addresses", text, want)
	return nil
}

// TestLogOfHealthyNode: a newcomer who starts a node and stops it reads no warning, and first what
// was started.
func TestLogOfHealthyNode(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode(t.TempDir(), "--log-level", "info")...)
	c.line("ready")
	r := c.stop()
	var messages []string
	for line := range strings.Lines(r.stderr) {
		_, text, _ := strings.Cut(line, "level=")
		level, text, _ := strings.Cut(text, " msg=")
		if level != "INFO" {
			t.Errorf("a healthy node logs %s", line)
		}
		if quoted, _, ok := strings.Cut(strings.TrimPrefix(text, `"`), `"`); ok && strings.HasPrefix(text, `"`) {
			text = quoted
		}
		word, _, _ := strings.Cut(text, " version=")
		word, _, _ = strings.Cut(word, " reason=")
		messages = append(messages, word)
	}
	// These are logged after they take effect, so later lines may overtake them.
	for _, m := range []string{"cluster: formed a new one", "cluster: this node is the leader"} {
		i := slices.Index(messages, m)
		if i < 1 {
			t.Fatalf("got %q, want %q after the first line", messages, m)
		}
		messages = slices.Delete(messages, i, i+1)
	}
	want := []string{"starting", "cluster: this node is a member", "ready: clients are served", "stopping"}
	if !slices.Equal(messages, want) {
		t.Errorf("got %q\nwant %q", messages, want)
	}
}

// TestNodeName: people give a node a name, which stands for its id, and which no other node may
// have.
func TestNodeName(t *testing.T) {
	t.Parallel()
	base := testport.Reserve(t, 1)
	first := start(t, oneNode(t.TempDir(), "--name", "db1", "--raft-port", fmt.Sprint(base), "--port", fmt.Sprint(base+1), "--http-port", "0")...)
	first.line("ready")
	ns := join("localhost", base+1)
	publishedNodes(t, ns, 1)
	second := []string{"server", "--data-dir", t.TempDir(), "--port", "0", "--raft-port", "0", "--http-port", "0", "--profile", "lan",
		"--log-level", "error", "--join", join("localhost", base), "--name"}
	r := start(t, append(second, "db1")...).wait()
	if want := regexp.MustCompile(`^pyro-cluster: server: another node has the name: n-\w{8} is called db1: choose another --name, or take the other node out with .*$`); r.code != env.ExitRefused ||
		!want.MatchString(r.lastLine()) {
		t.Errorf("a second db1: exit %d, %q, want %d and %s", r.code, r.lastLine(), env.ExitRefused, want)
	}
	other := start(t, append(second, "db2")...) // the same directory, so the same node
	other.line("ready")
	var names []string
	for _, n := range publishedNodes(t, ns, 2) {
		names = append(names, n.Name)
	}
	slices.Sort(names)
	if want := []string{"db1", "db2"}; !slices.Equal(names, want) {
		t.Errorf("names: got %q, want %q", names, want)
	}
	eventually(t, "db2 leads", "leadership handed over", func() string {
		return strings.TrimSpace(cli(t, "cluster", "transfer", "--to", "db2", "--ns", ns).stdout)
	})
	must(t, "cluster", "transfer", "--to", "db1", "--ns", ns)
	must(t, "call", "PYRO:Pyro.Cluster@"+ns, "transfer", "db1") // as programs in Python do
	if got := must(t, "cluster", "remove", "db2", "--ns", ns); got != "removed db2" {
		t.Errorf("remove: got %q", got)
	}
	if r := other.wait(); r.code != env.ExitRefused {
		t.Errorf("db2, removed: exit %d, %q", r.code, r.lastLine())
	}
}

// TestLogStore switches the store of one directory back and forth.  Without the flag it stays.
func TestLogStore(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for i, step := range []struct{ flag, want string }{{"", "wal"}, {"boltdb", "boltdb"}, {"", "boltdb"}, {"wal", "wal"}} {
		args := oneNode(dir)
		if step.flag != "" {
			args = append(args, "--log-store", step.flag)
		}
		c := start(t, args...)
		uri := uriOf(t, c.line("URI = "))
		c.line("ready")
		ns := join(uri.Host, uri.Port)
		if i == 0 {
			must(t, "ns", "register", "bank", "PYRO:bank@localhost:7000", "--ns", ns)
		}
		must(t, "ns", "lookup", "bank", "--ns", ns)
		publishedNodes(t, ns, 1)
		if !strings.Contains(must(t, "cluster", "members", "-o", "json", "--ns", ns), `"log_store": "`+step.want+`"`) {
			t.Errorf("--log-store %q: cluster members does not show %s", step.flag, step.want)
		}
		c.stop()
		if got := must(t, "fsck", dir, "-o", "json"); !strings.Contains(got, `"log_store": "`+step.want+`"`) {
			t.Errorf("--log-store %q: got %s, want %s", step.flag, got, step.want)
		}
	}
}

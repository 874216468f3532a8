package main

import (
	"archive/tar"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

// unpack returns the files of a bundle by their names.
func unpack(t *testing.T, path string) map[string]string {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	zipped, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for archive := tar.NewReader(zipped); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(archive)
		if err != nil {
			t.Fatal(err)
		}
		_, name, _ := strings.Cut(h.Name, "/")
		files[name] = string(text)
	}
}

// TestSupportBundle has a node that asks for a secret, and secrets in all places where people put
// them.
func TestSupportBundle(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	secret, own := filepath.Join(dir, "secret"), filepath.Join(dir, "bank.log")
	writeFile(t, secret, "topsecret\n")
	writeFile(t, own, "password=topsecret2\nopened topsecret\n")
	args := oneNode(dir+"/node", "--name", "n1", "--secret-file", secret, "--otlp", "http://me:topsecret3@localhost:1")
	args[len(args)-7] = "info" // the value of --log-level
	node := start(t, args...)
	uri := uriOf(t, node.line("URI = "))
	node.line("ready")
	ns := []string{"--ns", join(uri.Host, uri.Port), "--secret-file", secret}
	must(t, append([]string{"ns", "register", "vault", "PYRO:vault@localhost:7000", "--reason", "token=topsecret4"}, ns...)...)
	eventually(t, "whether the node has published its address", "true", func() string {
		members := cli(t, append([]string{"cluster", "members", "-o", "json"}, ns...)...)
		return fmt.Sprint(strings.Contains(members.stdout, ns[1]))
	})

	for _, hide := range []bool{false, true} {
		file := filepath.Join(dir, map[bool]string{false: "a.tar.gz", true: "b.tar.gz"}[hide])
		args := append([]string{"support", "bundle", file, "--log", own, "--timeout", deadline.String()}, ns...)
		if hide {
			args = append(args, "--hide-names")
		}
		if r := cli(t, args...); r.code != env.ExitOK || r.stderr != "" {
			t.Fatalf("got %+v", r)
		}
		files := unpack(t, file)
		for name, part := range map[string]string{
			"README.txt": "nodes/n1/log.txt", "nodes.json": `"role": "leader"`, "status.json": `"ok": true`, "names.json": `"names": 2`, "history.json": `"registered"`,
			"nodes/n1/log.txt": "ready: clients are served", "nodes/n1/config.json": `"flag": "data-dir"`, "nodes/n1/metrics.txt": "pyro_node_ready 1",
			"nodes/n1/goroutines.txt": "goroutine profile", "nodes/n1/heap.pprof": "\x1f\x8b", "command.json": `"version"`, "topics.json": "", "groups.json": "{}",
		} {
			if text, there := files[name]; !there || !strings.Contains(text, part) {
				t.Errorf("%s: got %.300q, want %q in it", name, text, part)
			}
		}
		for name, text := range files {
			if strings.Contains(text, "topsecret") {
				t.Errorf("%s has a secret:\n%s", name, text)
			}
			if strings.Contains(text, "vault") == hide && (hide || name == "history.json") {
				t.Errorf("%s, --hide-names %v: got %.500s", name, hide, text)
			}
		}
	}
	if r := cli(t, append([]string{"support", "bundle", filepath.Join(dir, "a.tar.gz")}, ns...)...); r.code != env.ExitUsage {
		t.Errorf("a file that exists: got %+v", r)
	}
}

// TestSupportBundleWithoutNodes: what this machine knows is worth having, too.
func TestSupportBundleWithoutNodes(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "a.tar.gz")
	r := cli(t, "support", "bundle", file, "--ns", "localhost:1", "--timeout", "300ms")
	if r.code != env.ExitUnreachable || !strings.Contains(r.stderr, "missing: nodes.json: ") || !strings.HasSuffix(r.lastLine(), "check --ns, and that a quorum of the nodes runs") {
		t.Errorf("got %+v, want what is missing", r)
	}
	files := unpack(t, file)
	if len(files) != 2 || !strings.Contains(files["README.txt"], "Missing:\n  groups.json: ") || !strings.Contains(files["command.json"], "localhost:1") {
		t.Errorf("got %q", files)
	}
}

func TestBundleHasValidJSONAndHidesConsumerGroups(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	_, ns := startNode(t, t.TempDir())
	rules, log := filepath.Join(dir, "rules"), filepath.Join(dir, "log")
	writeFile(t, rules, "rules: [{who: local, may: all}]")
	writeFile(t, log, "packers may not call:vault.close")
	must(t, "acl", "set", rules, "--ns", ns)
	must(t, "ns", "join", "tokens", "PYRO:Pyro.NameServer@"+ns, "--ns", ns)
	must(t, "ns", "register", "vault", "PYRO:vault@localhost:1", "--ns", ns)
	must(t, "events", "create", "parcels", "--ns", ns)
	must(t, "events", "pub", "parcels", "1", "--ns", ns)
	must(t, "events", "sub", "parcels", "--durable", "packers", "--from", "first", "--count", "1", "--ns", ns)
	file := filepath.Join(dir, "a.tar.gz")
	must(t, "support", "bundle", file, "--hide-names", "--log", log, "--ns", ns)
	files := unpack(t, file)
	for name, text := range files {
		if strings.HasSuffix(name, ".json") && !json.Valid([]byte(text)) {
			t.Errorf("%s is invalid: %s", name, text)
		}
		if strings.Contains(text, "packers") || strings.Contains(text, "vault") {
			t.Errorf("%s has a name", name)
		}
	}
	if status := files["status.json"]; !strings.Contains(status, "may bypass the ACL") {
		t.Errorf("the status lacks the command's note: %s", status)
	}
}

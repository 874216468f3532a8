package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
)

// startNode starts a cluster of one, and returns its address.
func startNode(t *testing.T, dir string) (c *command, ns string) {
	t.Helper()
	c = start(t, oneNode(dir)...)
	uri := uriOf(t, c.line("URI = "))
	c.line("ready")
	return c, join(uri.Host, uri.Port)
}

func TestBackupAndRestore(t *testing.T) {
	t.Parallel()
	node, ns := startNode(t, t.TempDir())
	must(t, "ns", "register", "bank", "PYRO:bank@localhost:7000", "--tag", "open", "--ns", ns)
	must(t, "ns", "join", "tills", "PYRO:till@localhost:7001", "--member", "t1", "--ns", ns)
	must(t, "events", "create", "orders", "--ns", ns)
	must(t, "events", "pub", "orders", "one", "two", "--ns", ns)
	file, bare := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "bare")
	must(t, "backup", "save", file, "--ns", ns)
	must(t, "backup", "save", bare, "--no-events", "--ns", ns)
	node.stop()

	var saved struct {
		Cluster                             string
		Names, Groups, Members, Nodes, Size int
		HasEvents                           bool `json:"has_events"`
		Topics                              []struct {
			Name   string
			Events int
		}
	}
	if err := json.Unmarshal([]byte(must(t, "backup", "inspect", file, "-o", "json")), &saved); err != nil {
		t.Fatal(err)
	}
	if saved.Cluster == "" || saved.Names != 1 || saved.Groups != 1 || saved.Members != 1 || saved.Nodes != 1 || saved.Size == 0 {
		t.Errorf("inspect: got %+v", saved)
	}
	if len(saved.Topics) != 1 || saved.Topics[0].Name != "orders" || saved.Topics[0].Events != 2 || !saved.HasEvents {
		t.Errorf("inspect: got topics %+v, want two orders", saved.Topics)
	}
	if got := must(t, "backup", "inspect", bare); !strings.Contains(got, "saved without events") {
		t.Errorf("inspect a backup without events: got %s", got)
	}

	dir := filepath.Join(t.TempDir(), "new")
	must(t, "restore", file, "--data-dir", dir)
	if r := cli(t, "restore", file, "--data-dir", dir); r.code != env.ExitFailed || !strings.Contains(r.stderr, "has the data of a node") {
		t.Errorf("restored twice: exit %d, %s", r.code, r.stderr)
	}
	_, ns = startNode(t, dir)
	if got := must(t, "ns", "lookup", "bank", "--ns", ns, "-o", "json"); !strings.Contains(got, "PYRO:bank@localhost:7000") || !strings.Contains(got, "open") {
		t.Errorf("lookup: got %s", got)
	}
	if got := must(t, "ns", "members", "tills", "--ns", ns); !strings.Contains(got, "t1") {
		t.Errorf("members: got %s", got)
	}
	if got := must(t, "events", "replay", "orders", "--ns", ns); !strings.Contains(got, "one") || !strings.Contains(got, "two") {
		t.Errorf("events: got %s", got)
	}
}

// TestBackupTellsWhatIsLost removes the file with the events of the only node.
func TestBackupTellsWhatIsLost(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	_, ns := startNode(t, dir)
	must(t, "events", "create", "orders", "--ns", ns)
	must(t, "events", "pub", "orders", "one", "two", "--ns", ns)
	files, err := filepath.Glob(filepath.Join(dir, "topics", "*", "*"))
	if err != nil || len(files) != 1 {
		t.Fatalf("files of events: got %v, %v, want one", files, err)
	}
	if err := os.Remove(files[0]); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "backup")
	for _, args := range [][]string{{"backup", "save", file, "--ns", ns}, {"backup", "inspect", file}, {"restore", file, "--data-dir", filepath.Join(t.TempDir(), "new")}} {
		if r := cli(t, args...); r.code != env.ExitOK || !strings.Contains(r.stderr, `events 1 to 2 of topic "orders"`) {
			t.Errorf("%v: exit %d, %q, want the lost events", args, r.code, r.stderr)
		}
	}
}

func TestBackupErrors(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	damaged := filepath.Join(dir, "damaged")
	if err := os.WriteFile(damaged, []byte("pyrobak"), 0o600); err != nil {
		t.Fatal(err)
	}
	nobody := join("localhost", testport.Reserve(t))
	for _, tt := range []struct {
		args []string
		code int
		says string
	}{
		{[]string{"backup", "inspect", damaged}, env.ExitDamaged, "cut off"},
		{[]string{"restore", damaged, "--data-dir", filepath.Join(dir, "new")}, env.ExitDamaged, "cut off"},
		{[]string{"restore", damaged}, env.ExitUsage, "--data-dir"},
		{[]string{"backup", "inspect", filepath.Join(dir, "missing")}, env.ExitFailed, "no such file"},
		{[]string{"backup", "save", filepath.Join(dir, "no", "such"), "--ns", nobody}, env.ExitFailed, "no such file"},
		{[]string{"backup", "save", filepath.Join(dir, "backup"), "--ns", nobody, "--timeout", "50ms"}, env.ExitUnreachable, "no answer"},
	} {
		if r := cli(t, tt.args...); r.code != tt.code || !strings.Contains(r.stderr, tt.says) || strings.Count(r.stderr, "\n") != 1 {
			t.Errorf("%v: exit %d, %swant %d, %q", tt.args, r.code, r.stderr, tt.code, tt.says)
		}
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) != 1 {
		t.Errorf("files left: %v, %v", files, err)
	}
}

func TestServerSavesBackups(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "backups")
	start(t, oneNode(t.TempDir(), "--backup-dir", dir)...).line("ready")
	eventually(t, "a backup in the directory", "1", func() string {
		found, err := filepath.Glob(filepath.Join(dir, "*.backup"))
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprint(len(found))
	})
	for _, args := range [][]string{{"--backup-every", "1s"}, {"--backup-keep", "0"}} {
		if r := cli(t, oneNode(t.TempDir(), args...)...); r.code != env.ExitUsage {
			t.Errorf("%v: exit %d, %s", args, r.code, r.stderr)
		}
	}
}

func TestRestoreWarnsOfFutureName(t *testing.T) {
	t.Parallel()
	_, ns := startNode(t, t.TempDir())
	dir := t.TempDir()
	future, newest := filepath.Join(dir, "pyro-22000101T000000Z.backup"), filepath.Join(dir, "pyro-20200101T000000Z.backup")
	must(t, "backup", "save", future, "--ns", ns)
	must(t, "ns", "register", "bank", "PYRO:bank@localhost:7000", "--ns", ns)
	must(t, "backup", "save", newest, "--ns", ns)
	r := cli(t, "restore", dir, "--data-dir", t.TempDir())
	if r.code != env.ExitOK || !strings.Contains(r.stderr, "warning: "+future) || !strings.Contains(r.stderr, "the newest backup is "+newest) {
		t.Errorf("got %+v", r)
	}
}

func TestBackupsOfALostClusterStay(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	// Each start is that of a new cluster, which saves its first backup at once.
	startEmpty := func(clusters int) (*command, string, []backups.Set) {
		node := start(t, oneNode(t.TempDir(), "--backup-dir", dir, "--backup-keep", "1")...)
		uri := uriOf(t, node.line("URI = "))
		node.line("ready")
		var sets []backups.Set
		eventually(t, "the clusters that have backups", fmt.Sprint(clusters), func() string {
			sets, _ = backups.List(dir)
			return fmt.Sprint(len(sets))
		})
		return node, join(uri.Host, uri.Port), sets
	}
	node, _, sets := startEmpty(1)
	lost := sets[0].Cluster
	node.stop()
	_, ns, _ := startEmpty(2)
	awaitStatus(t, ns, env.ExitOK, "1 backup of another cluster, "+lost)

	notes, damaged := filepath.Join(dir, "notes"), filepath.Join(dir, "pyro-20260101T000000Z.backup")
	writeFile(t, notes, "")
	writeFile(t, damaged, "")
	wantFailure(t, cli(t, "backup", "remove", dir), lost)
	wantFailure(t, cli(t, "backup", "remove", dir, "--cluster", "c-mistyped"), lost)
	wantFailure(t, cli(t, "backup", "remove", notes), "not a scheduled backup")
	must(t, "backup", "remove", dir, "--cluster", lost)
	must(t, "backup", "remove", damaged)
	if sets, err := backups.List(dir); err != nil || len(sets) != 1 || sets[0].Cluster == lost {
		t.Errorf("got %+v, %v, want the backups of the running cluster", sets, err)
	}
}

package chaos

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/workload"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// TestPreviousFormat starts a node on a data directory that an earlier program wrote (see
// testdata/format2.sh), and two new nodes that join it.  All three have what the earlier program
// registered, go from its format to the present one, and take a command that needs that.
func TestPreviousFormat(t *testing.T) {
	t.Parallel()
	c := &spawn.Cluster{Program: e2e.Program(t), Dir: t.TempDir()}
	if err := os.Mkdir(c.DataDir(0), 0o700); err != nil {
		t.Fatal(err)
	}
	archive := filepath.Join("testdata", "format2.tar.gz")
	if out, err := exec.CommandContext(t.Context(), "tar", "-xzf", archive, "-C", c.DataDir(0)).CombinedOutput(); err != nil {
		t.Fatalf("unpack %s: %v\n%s", archive, err, out)
	}
	start(t, c)
	ctx, cancel := context.WithTimeout(t.Context(), 2*chaosTimeout)
	defer cancel()
	ns := connect(t, c.Addresses())
	defer ns.Close()
	eventually(t, "three voters", func() bool {
		nodes, err := ns.Nodes(ctx)
		return err == nil && len(nodes) == 3 && !slices.ContainsFunc(nodes, func(n naming.NodeInfo) bool { return n.Role == "nonvoter" })
	})
	const rules = "rules: [{who: anyone, may: all}]" // a document, which needs format 3
	if err := ns.SetRules(ctx, rules, 0); err != nil {
		t.Fatalf("set the rules: %v", err)
	}
	for _, address := range c.Addresses() {
		node := connect(t, []string{address})
		defer node.Close()
		mustHaveOldNames(ctx, t, node)
		if got, err := node.Rules(ctx); err != nil || got.Text != rules {
			t.Errorf("rules at %s: got %q, %v, want %q", address, got.Text, err, rules)
		}
	}
	file := filepath.Join(t.TempDir(), "backup")
	run(t, c, "backup", "save", file, "--ns", c.Addresses()[0])
	b, err := backups.Read(file)
	if err != nil {
		t.Fatal(err)
	}
	if got := b.View.Format(); got != fsm.Format {
		t.Errorf("format: got %d, want %d", got, fsm.Format)
	}
	workload.CheckStates(t, at(c.Addresses()...))
}

// mustHaveOldNames checks that a node has what testdata/format2.sh registered.
func mustHaveOldNames(ctx context.Context, t *testing.T, node *naming.Client) {
	t.Helper()
	entries, err := node.List(ctx, naming.Query{Prefix: "old."})
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{}
	for i := 1; i <= 4; i++ {
		name, tags := fmt.Sprint("old.", i), []string{fmt.Sprint("tag", i)}
		want[name] = workload.URIOf(i).String()
		if e, err := node.Lookup(ctx, name); err != nil || !slices.Equal(e.Tags, tags) {
			t.Errorf("tags of %s: got %q, %v, want %q", name, e.Tags, err, tags)
		}
	}
	if got := workload.URIsOf(entries); !maps.Equal(got, want) {
		t.Errorf("names: got %v, want %v", got, want)
	}
	members, err := node.Members(ctx, "bank")
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for _, m := range members {
		got[m.ID] = m.URI
	}
	if want := map[string]string{"a": "PYRO:bank@localhost:1", "b": "PYRO:bank@localhost:2"}; !maps.Equal(got, want) {
		t.Errorf("members of the group: got %v, want %v", got, want)
	}
}

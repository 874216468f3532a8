package releases

import (
	"syscall"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

func (f *fixture) formatOf(backup string) uint8 {
	f.Helper()
	b, err := backups.Read(f.path(backup))
	must(f.T, err)
	return b.View.Format()
}

// serveWithHold starts a node with --hold-format, and checks that it serves at the lowest format.
func (f *fixture) serveWithHold(dir string) {
	f.Helper()
	node := f.startNode(dir, "--hold-format")
	f.compare("names")
	f.run("events", "create", "added")
	f.run("backup", "save", dir+".backup")
	if got := f.formatOf(dir + ".backup"); got != fsm.MinFormat {
		f.Errorf("%s: got log format %d, want %d", dir, got, fsm.MinFormat)
	}
	must(f.T, node.End(syscall.SIGTERM))
}

// With --hold-format, the first release's directory rises to the lowest format with which a node serves.
// So does a backup of that cluster's names, which has format 3.
func TestHoldOnOldFormats(t *testing.T) {
	t.Parallel()
	f := unpack(t, "testdata/"+All()[0].Commit)
	f.serveWithHold("data")

	f.startNode("data")
	f.run("backup", "save", "names.backup", "--no-events")
	if got := f.formatOf("names.backup"); got != 3 {
		t.Fatalf("a backup without events: got log format %d, want 3", got)
	}
	f.run("restore", "names.backup", "--data-dir", "restored")
	f.serveWithHold("restored")
}

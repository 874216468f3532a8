//go:build api

package api

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

// supported lists the packages that docs/operate/upgrading.md promises, and the single names of other
// packages that package server exposes.
var supported = strings.Fields(`
	. acl agents agents/agent core core/auth core/certs core/container core/expose core/python
	events failover gateway metrics naming replica server server/servertest tracing
	cluster.Profile cluster.LogStore cluster.ErrDamaged cluster.ErrNewerVersion
`)

// TestLibrary finds the incompatible changes of the supported API.
func TestLibrary(t *testing.T) {
	apidiff := filepath.Join(t.TempDir(), "apidiff.exe")
	run(t, "testdata/apidiff", "go", "build", "-o", apidiff)
	compare := func(t *testing.T, before, after string, api ...string) []string {
		report := run(t, ".", apidiff, append([]string{before, after}, api...)...)
		return lines(strings.ReplaceAll(report, module+"/", ""))
	}

	t.Run("last release", func(t *testing.T) {
		before := t.TempDir()
		extract(t, before, lastRelease(t))
		checkBreaks(t, "breaks/library.txt", compare(t, before, e2e.Path("."), supported...))
	})

	t.Run("what counts as a break", func(t *testing.T) {
		before := makeModule(t, map[string]string{
			"moved": "type T struct{ Kept, Lost int }\nfunc (*T) Gone() {}\nfunc New(...T) *T { return nil }\nfunc Get() T { return T{} }",
			"old": "// Deprecated: no.\nfunc F() {}\n// Deprecated: no.\nconst (\nA = 1\n)\nconst B = 2\n" +
				"type T struct {\n// Deprecated: no.\nX int\nY int }\n// Deprecated: no.\nfunc (*T) M() {}",
			"part":  "type Mode int\nconst Fast Mode = 1\nfunc Other() {}\ntype Entry struct{ Lost int }",
			"alias": "import \"m/part\"\ntype Entry = part.Entry",
			"gone":  "",
			".":     "func Serve() {}",
		})
		after := makeModule(t, map[string]string{
			"moved": "import \"m/b\"\ntype T = b.U\nfunc New(...b.U) *T { return nil }\nfunc Get() b.V { return b.V{} }",
			"b":     "type U struct{ Kept int }\ntype V struct{}",
			"old":   "type T struct{}",
			"part":  "type Mode int\ntype Entry struct{}",
			"alias": "import \"m/part\"\ntype Entry = part.Entry",
			".":     "",
		})
		got := compare(t, before, after, ".", "moved", "old", "part.Mode", "alias", "gone")
		want := []string{
			"./..Serve: removed",
			"./alias.Entry.Lost: removed",
			"./moved.(*T).Gone: removed",
			"./moved.Get: changed from func() T to func() m/b.V",
			"./moved.T.Lost: removed",
			"./old.B: removed",
			"./old.T.Y: removed",
			"./part.Fast: removed",
			"package gone: removed",
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// makeModule returns the directory of a module m that has a package for each source.
func makeModule(t *testing.T, sources map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	write(t, filepath.Join(dir, "go.mod"), "module m\ngo 1.27\n")
	for name, text := range sources {
		write(t, filepath.Join(dir, name, "x.go"), "package "+strings.ReplaceAll(name, ".", "m")+"\n"+text)
	}
	return dir
}

//go:build api

package api

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

// TestLibrary allows no incompatible change of an importable package.
func TestLibrary(t *testing.T) {
	needHistory(t)
	apidiff := filepath.Join(t.TempDir(), "apidiff.exe")
	run(t, "testdata/apidiff", "go", "build", "-o", apidiff)
	except := lines(read(t, "testdata/except.txt"))
	for _, commit := range releases {
		t.Run(commit, func(t *testing.T) {
			for _, change := range lines(run(t, ".", apidiff, checkOut(t, commit), e2e.Path("."))) {
				change = commit + " " + strings.ReplaceAll(change, module+"/", "")
				// This constant means "the newest log format of this version", so it has to change.
				isNewFormat := strings.Contains(change, " ./fsm.Format: value changed ")
				if !isNewFormat && !slices.Contains(except, change) {
					t.Error(change)
				}
			}
		})
	}
	// A check that follows aliases must still see what is wrong behind them.
	t.Run("moved types", func(t *testing.T) {
		makeModule := func(files map[string]string) string {
			dir := t.TempDir()
			write(t, filepath.Join(dir, "go.mod"), "module m\ngo 1.26\n")
			for name, text := range files {
				write(t, filepath.Join(dir, name, "x.go"), "package "+name+"\n"+text)
			}
			return dir
		}
		before := makeModule(map[string]string{"a": "type T struct{ Kept, Lost int }\nfunc (*T) Gone() {}\nfunc New(...T) *T { return nil }\nfunc Get() T { return T{} }"})
		after := makeModule(map[string]string{
			"a": "import \"m/b\"\ntype T = b.U\nfunc New(...b.U) *T { return nil }\nfunc Get() b.V { return b.V{} }",
			"b": "type U struct{ Kept int }\ntype V struct{}",
		})
		got := lines(run(t, ".", apidiff, before, after))
		want := []string{"./a.(*T).Gone: removed", "./a.Get: changed from func() T to func() m/b.V", "./a.T.Lost: removed"}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// TestExamples compiles the examples of each release, unchanged, against today's library.
func TestExamples(t *testing.T) {
	needHistory(t)
	for _, commit := range releases {
		t.Run(commit, func(t *testing.T) {
			dir := t.TempDir()
			entries, err := os.ReadDir(e2e.Path("."))
			check(t, err)
			for _, e := range entries {
				switch name := e.Name(); {
				case name == "go.mod" || name == "go.sum":
					write(t, filepath.Join(dir, name), read(t, e2e.Path(name)))
				case e.IsDir() && name[0] != '.' && name != "bin" && name != "examples":
					check(t, os.CopyFS(filepath.Join(dir, name), os.DirFS(e2e.Path(name))))
				}
			}
			extract(t, dir, commit, "examples")
			// This compiles the packages as "go build" does, but links no programs, which would take most of the time.
			compiled := lines(run(t, dir, "go", "list", "-export", "./examples/..."))
			t.Logf("%d packages compile", len(compiled))
		})
	}
}

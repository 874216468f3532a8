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

// TestExamples compiles the examples of the last release, unchanged, against today's library.
func TestExamples(t *testing.T) {
	commit := lastRelease(t)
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

	examples := usersExamples(t, dir)
	if len(examples) == 0 {
		t.Fatal("the release has no examples")
	}
	t.Logf("compiling %d packages", len(examples))
	// This compiles the packages as "go build" does, but links no programs, which would take most of the time.
	const printErrors = "{{with .Error}}{{println .Err}}{{end}}"
	report := run(t, dir, "go", append([]string{"list", "-e", "-export", "-deps", "-f", printErrors}, examples...)...)
	checkBreaks(t, "breaks/examples.txt", lines(report))
}

// usersExamples returns the packages of the examples that a user could have written.  It leaves out
// the drivers of demos and tests, which import the module's internal packages, themselves or through
// another package of the examples.
func usersExamples(t *testing.T, dir string) []string {
	t.Helper()
	imports := map[string][]string{}
	for _, line := range lines(run(t, dir, "go", "list", "-e", "-f", `{{.ImportPath}} {{join .Imports " "}}`, "./examples/...")) {
		paths := strings.Fields(line)
		imports[paths[0]] = paths[1:]
	}
	var needsInternal func(path string) bool
	needsInternal = func(path string) bool {
		return strings.HasPrefix(path, module+"/internal/") || slices.ContainsFunc(imports[path], needsInternal)
	}
	var examples []string
	for path := range imports {
		if !needsInternal(path) {
			examples = append(examples, path)
		}
	}
	return examples
}

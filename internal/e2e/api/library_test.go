//go:build api

package api

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

// TestLibrary allows no incompatible change of an importable package.
func TestLibrary(t *testing.T) {
	needHistory(t)
	apidiff := strings.TrimSpace(run(t, "testdata/apidiff", "go", "tool", "-n", "apidiff"))
	export := func(t *testing.T, dir string) string {
		file := filepath.Join(t.TempDir(), "api")
		run(t, dir, apidiff, "-m", "-w", file, module)
		return file
	}
	today, except := export(t, e2e.Path(".")), lines(read(t, "testdata/except.txt"))
	for _, commit := range releases {
		t.Run(commit, func(t *testing.T) {
			dir := checkOut(t, commit)
			programs := lines(run(t, dir, "go", "list", "-f", `{{if eq .Name "main"}}{{.ImportPath}}{{end}}`, "./..."))
			for _, change := range lines(run(t, dir, apidiff, "-m", "-incompatible", export(t, dir), today)) {
				change = strings.ReplaceAll(strings.TrimPrefix(change, "- "), module+"/", "")
				inProgram := slices.ContainsFunc(programs, func(path string) bool {
					path = strings.TrimPrefix(path, module+"/")
					return strings.HasPrefix(change, "./"+path+".") || strings.HasPrefix(change, "package "+path+":")
				})
				if !inProgram && !slices.Contains(except, commit+" "+change) && !(commit == firstRelease && isAlias(change)) {
					t.Errorf("%s %s", commit, change)
				}
			}
		})
	}
}

var (
	typeChange = regexp.MustCompile(`: changed from (.*) to (.*)$`)
	// aliased spells the types that the first release had in one package, and that are aliases there
	// now, the same way in both versions.
	aliased = strings.NewReplacer(
		"core.ObjectOptions", "Options", "ObjectOptions", "Options", "core/expose.", "",
		"core/python.ProxyState", "python.ProxyState", "core/python.ExceptionClass", "ExceptionClass", "core/python.Exception", "RemoteError", "core/python.", "",
		"core.CallOutcome", "Outcome", "core/internal/trace.Context", "TraceContext", "events/topic.", "",
		"core/certs.Files", "TLSFiles", "core/certs.Options", "TLSFileOptions", "core.", "",
	)
)

// isAlias reports whether apidiff complains only because it does not follow an alias into another
// package.
func isAlias(change string) bool {
	m := typeChange.FindStringSubmatch(change)
	return m != nil && aliased.Replace(m[1]) == aliased.Replace(m[2])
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
			run(t, dir, "go", "build", "./examples/...")
			t.Logf("%d packages compile", len(lines(run(t, dir, "go", "list", "./examples/..."))))
		})
	}
}

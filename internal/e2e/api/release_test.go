//go:build api

package api

import (
	"archive/tar"
	"bytes"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	released "github.com/pyro-cluster/pyro-cluster/internal/e2e/releases"
)

const module = "github.com/pyro-cluster/pyro-cluster"

// releases are commits, the oldest first.
var releases = released.Commits()

var firstRelease = releases[0]

// run returns the output of a tool.  Go builds with the settings of "make build", to share its
// compiled packages, and without the workspace, as for those who import the module.
func run(t *testing.T, dir, tool string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), tool, args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GOWORK=off", "CGO_ENABLED=0", "GOFLAGS=-trimpath -buildvcs=false")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s%s", tool, strings.Join(args, " "), err, out, &stderr)
	}
	return string(out)
}

// needHistory skips the test in a clone that lacks the releases.  Any other reason for their absence
// is a failure.
func needHistory(t *testing.T) {
	t.Helper()
	for _, commit := range releases {
		if exec.Command("git", "-C", e2e.Path("."), "cat-file", "-e", commit+"^{commit}").Run() == nil {
			continue
		}
		if _, err := os.Stat(e2e.Path(".git")); err == nil && strings.TrimSpace(run(t, e2e.Path("."), "git", "rev-parse", "--is-shallow-repository")) == "false" {
			t.Fatalf("release %s is not in the history", commit)
		}
		t.Skipf("NOT TESTED: %s, since this clone lacks release %s: run git fetch --unshallow", t.Name(), commit)
	}
}

// extract writes files of a release into dir; all of them if no paths are given.
func extract(t *testing.T, dir, commit string, paths ...string) {
	t.Helper()
	archive := tar.NewReader(strings.NewReader(run(t, e2e.Path("."), "git", append([]string{"archive", commit}, paths...)...)))
	for {
		h, err := archive.Next()
		if err == io.EOF {
			return
		}
		check(t, err)
		if h.Typeflag == tar.TypeReg {
			data, err := io.ReadAll(archive)
			check(t, err)
			write(t, filepath.Join(dir, h.Name), string(data))
		}
	}
}

// checkOut returns a directory with the main module of a release.
func checkOut(t *testing.T, commit string) string {
	t.Helper()
	dir := t.TempDir()
	extract(t, dir, commit)
	if commit == firstRelease {
		// Its go.mod also has what the development tools need, which is much to download and to
		// compile.  The next release gave them modules of their own.
		extract(t, dir, releases[1], "go.mod", "go.sum")
		for _, tool := range []string{"deploy", "internal/mkimage", "loadtest/bench"} {
			check(t, os.RemoveAll(filepath.Join(dir, tool)))
		}
	}
	return dir
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	check(t, err)
	return string(data)
}

func write(t *testing.T, path, text string) {
	t.Helper()
	check(t, os.MkdirAll(filepath.Dir(path), 0o777))
	check(t, os.WriteFile(path, []byte(text), 0o600))
}

// lines returns the lines of text that are neither empty nor comments.
func lines(text string) []string {
	return slices.DeleteFunc(strings.Split(text, "\n"), func(line string) bool { return line == "" || line[0] == '#' })
}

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

// lastRelease returns the commit of the last release.  It skips the test in a shallow clone that
// lacks the commit.  Any other reason for its absence is a failure.
func lastRelease(t *testing.T) string {
	t.Helper()
	commit := released.Last().Commit
	if exec.Command("git", "-C", e2e.Path("."), "cat-file", "-e", commit+"^{commit}").Run() == nil {
		return commit
	}
	if _, err := os.Stat(e2e.Path(".git")); err == nil && strings.TrimSpace(run(t, e2e.Path("."), "git", "rev-parse", "--is-shallow-repository")) == "false" {
		t.Fatalf("release %s is not in the history", commit)
	}
	t.Skipf("NOT TESTED: %s, since this clone lacks release %s: run git fetch --unshallow", t.Name(), commit)
	return ""
}

// checkBreaks fails unless the breaks that a test has found are exactly those that a file lists.
func checkBreaks(t *testing.T, list string, found []string) {
	t.Helper()
	intended := lines(read(t, list))
	for _, line := range found {
		if !slices.Contains(intended, line) {
			t.Errorf("if this break is intended, add it to %s, and its upgrade step to the changelog:\n%s", list, line)
		}
	}
	for _, line := range intended {
		if !slices.Contains(found, line) {
			t.Errorf("this is no longer a break, so remove it from %s:\n%s", list, line)
		}
	}
}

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

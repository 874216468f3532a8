package repocheck

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestThreats checks the list of tests in docs/security-reference.md: each threat of the table
// above the list has a line there, and each test that is named exists.
func TestThreats(t *testing.T) {
	t.Parallel()
	_, page, _ := strings.Cut(readPage(t, "docs/security-reference.md"), "\n| threat | protection |\n|---|---|\n")
	table, page, _ := strings.Cut(page, "\n\n<!-- ")
	list, _, ok := strings.Cut(page, "\n-->\n")
	if !ok {
		t.Fatal("docs/security-reference.md has no table of threats with a list of tests below it")
	}
	rows, lines := strings.Split(table, "\n"), strings.Split(list, "\n")[1:] // the first says what the list is
	if len(rows) != len(lines) {
		t.Errorf("%d threats and %d lines of tests, want one for each", len(rows), len(lines))
	}
	for i, line := range lines[:min(len(rows), len(lines))] {
		threat, tests, _ := strings.Cut(line, ": ")
		if !strings.HasPrefix(rows[i], "| "+threat) {
			t.Errorf("line %d is about %q, and the threat is %.60q", i+1, threat, rows[i])
		}
		for part := range strings.SplitSeq(tests, "; ") {
			names := strings.Fields(part)
			if len(names) < 2 {
				t.Errorf("%s: got %q, want a package and its tests", threat, part)
				continue
			}
			source := testSource(t, names[0])
			for _, name := range names[1:] {
				if !regexp.MustCompile(`(?m)^func ` + regexp.QuoteMeta(name) + `\(t \*testing\.T\)`).MatchString(source) {
					t.Errorf("%s: package %s has no test %s", threat, names[0], name)
				}
			}
		}
	}
}

// testSource returns the text of all tests of a package.
func testSource(t *testing.T, pkg string) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(root, pkg, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	var all strings.Builder
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		all.Write(text)
	}
	return all.String()
}

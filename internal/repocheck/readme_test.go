package repocheck

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestREADMEExamples keeps the code in the README and in docs the same as the examples, which are
// compiled and run.  With UPDATE_README=1 in the environment it writes them there.
func TestREADMEExamples(t *testing.T) {
	t.Parallel()
	pages, err := filepath.Glob("../../docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for _, path := range append(pages, "../../README.md") {
		found += updateExamples(t, path)
	}
	if found == 0 {
		t.Fatal("no page shows an example")
	}
}

// updateExamples returns how many examples a page shows.
func updateExamples(t *testing.T, path string) (found int) {
	readme, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	blocks := regexp.MustCompile("(?s)<!-- (examples/[^ ]+) -->\n```([a-z]+)\n(.*?)```")
	want := blocks.ReplaceAllStringFunc(string(readme), func(block string) string {
		found++
		m := blocks.FindStringSubmatch(block)
		source, err := os.ReadFile("../../" + m[1])
		if err != nil {
			t.Fatal(err)
		}
		return "<!-- " + m[1] + " -->\n```" + m[2] + "\n" + strings.TrimSuffix(string(source), "\n") + "\n```"
	})
	if want == string(readme) {
		return found
	}
	if os.Getenv("UPDATE_README") == "" {
		t.Fatalf("the examples in %s differ from the files; update them with UPDATE_README=1 go test ./internal/repocheck", path)
	}
	if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
		t.Fatal(err)
	}
	return found
}

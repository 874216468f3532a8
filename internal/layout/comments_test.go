package layout

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"
)

// maxColumns is where comments are wrapped.  A tab counts as four columns.
const maxColumns = 100

// TestCommentWidth looks at the prose in comments that have lines of their own.  Drawings and code
// in comments, which are indented by a tab, and generated files may be wider.
func TestCommentWidth(t *testing.T) {
	t.Parallel()
	prose := regexp.MustCompile(`^\t*// +\S+ `)
	for _, p := range packages(t) {
		for _, file := range p.files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if strings.HasPrefix(string(text), "// Code generated ") {
				continue
			}
			for i, line := range strings.Split(string(text), "\n") {
				if n := utf8.RuneCountInString(line) + 3*strings.Count(line, "\t"); n > maxColumns && prose.MatchString(line) {
					t.Errorf("%s:%d: comment of %d columns, want at most %d", file, i+1, n, maxColumns)
				}
			}
		}
	}
}

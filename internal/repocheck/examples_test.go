package repocheck

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	copiedExample = regexp.MustCompile("(?s)<!-- (examples/[^ ]+) -->\n```([a-z]+)\n(.*?)```")
	excerpt       = regexp.MustCompile("(?s)<!-- excerpt of ([^ ]+) -->\n(?:```[a-z]+\n(.*?)```)?")
	omission      = regexp.MustCompile(`(?m)^\s*(?:# |// )?\.\.\.$`)
)

// TestREADMEExamples keeps the programs that a page shows whole the same as the examples, which are
// compiled and run.  With UPDATE_README=1 in the environment it writes them there.
func TestREADMEExamples(t *testing.T) {
	t.Parallel()
	found := 0
	for _, path := range filesEndingIn(t, ".md") {
		page := readPage(t, path)
		if marks, blocks := strings.Count(page, "<!-- examples/"), copiedExample.FindAllString(page, -1); marks != len(blocks) {
			t.Errorf("%s has a mark for an example that is not directly above a block with a language", path)
		}
		want := copiedExample.ReplaceAllStringFunc(page, func(block string) string {
			found++
			m := copiedExample.FindStringSubmatch(block)
			return "<!-- " + m[1] + " -->\n```" + m[2] + "\n" + strings.TrimSuffix(readPage(t, m[1]), "\n") + "\n```"
		})
		if want == page {
			continue
		}
		if os.Getenv("UPDATE_README") == "" {
			t.Errorf("the examples in %s differ from the files; update them with UPDATE_README=1 go test ./internal/repocheck", path)
		} else if err := os.WriteFile(filepath.Join(root, path), []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if found == 0 {
		t.Fatal("no page shows an example")
	}
}

// TestExcerpts checks that a block below "<!-- excerpt of FILE -->" has only lines of that file.
func TestExcerpts(t *testing.T) {
	t.Parallel()
	found := 0
	for _, path := range filesEndingIn(t, ".md") {
		for _, m := range excerpt.FindAllStringSubmatch(readPage(t, path), -1) {
			found++
			file, block := m[1], m[2]
			if block == "" {
				t.Errorf("%s has no block of code below the mark for %s", path, file)
			} else if part := missingPart(readPage(t, file), block); part != nil {
				t.Errorf("%s shows lines that %s does not have at that place:\n%s", path, file, strings.Join(part, "\n"))
			}
		}
	}
	if found == 0 {
		t.Error("no page shows an excerpt")
	}
}

func TestMissingPart(t *testing.T) {
	t.Parallel()
	const source = "class A:\n    def f(self):\n\n        one()\n        two()\n        three()\n"
	for block, want := range map[string]string{
		"def f(self):\n    one()\n":            "",
		"class A:\n    ...\n    two()\n":       "",
		"one()\n// ...\nthree()\n":             "",
		"one()\nthree()\n":                     "one() three()",
		"three()\n# ...\none()\n":              "one()",
		"class A:\n...\nthree()\nand_more()\n": "three() and_more()",
	} {
		if got := strings.Join(missingPart(source, block), " "); got != want {
			t.Errorf("missingPart(%q) = %q, want %q", block, got, want)
		}
	}
}

// missingPart returns the first part of an excerpt that the source lacks, or nil.  A line with only "..." separates
// two parts, which the source must have in the same order.  Indentation and empty lines do not count.
func missingPart(source, excerpt string) []string {
	rest := trimmedLines(source)
	for _, text := range omission.Split(excerpt, -1) {
		part := trimmedLines(text)
		for len(rest) >= len(part) && !slices.Equal(rest[:len(part)], part) {
			rest = rest[1:]
		}
		if len(rest) < len(part) {
			return part
		}
		rest = rest[len(part):]
	}
	return nil
}

func trimmedLines(text string) (lines []string) {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" {
			lines = append(lines, line)
		}
	}
	return lines
}

package repocheck

import (
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"
)

const root = "../.."

// TestLinks follows the relative links of all Markdown files: the file must exist, and the heading
// that an #anchor names.
func TestLinks(t *testing.T) {
	t.Parallel()
	pages := filesEndingIn(t, ".md")
	if len(pages) < 10 {
		t.Fatalf("found %d Markdown files, want all of the repository", len(pages))
	}
	for _, path := range pages {
		for _, link := range links(readPage(t, path)) {
			if err := follow(t, path, link); err != nil {
				t.Errorf("%s links to %s: %v", path, link, err)
			}
		}
	}
}

// TestCitations checks the pages that help texts, errors, comments and manifests refer their readers to.
func TestCitations(t *testing.T) {
	t.Parallel()
	citation := regexp.MustCompile(`(docs/[\w/-]+|[a-z]+/(DESIGN|PROTOCOL)|CONTRIBUTING)\.md(#[\w-]+)?`)
	found := 0
	for _, path := range filesEndingIn(t, ".go", ".py", ".h", ".yaml", ".yml", ".tpl", ".txt", ".sh", ".mk", ".html", ".toml", "Makefile") {
		for _, cited := range citation.FindAllString(readPage(t, path), -1) {
			found++
			if err := follow(t, "README.md", cited); err != nil {
				t.Errorf("%s cites %s: %v", path, cited, err)
			}
		}
	}
	if found == 0 {
		t.Error("no file cites the manual")
	}
}

// TestIndex checks that docs/README.md links to every page of the manual.
func TestIndex(t *testing.T) {
	t.Parallel()
	listed := map[string]bool{"README.md": true}
	for _, link := range links(readPage(t, "docs/README.md")) {
		page, _, _ := strings.Cut(link, "#")
		listed[page] = true
	}
	for _, path := range filesEndingIn(t, ".md") {
		if page, inManual := strings.CutPrefix(path, "docs/"); inManual && !listed[page] {
			t.Errorf("docs/README.md does not link to %s", page)
		}
	}
}

// TestAnchors compares anchors with those that GitHub makes.
func TestAnchors(t *testing.T) {
	t.Parallel()
	page := strings.Join([]string{
		"# The *story*, on `kube-x`", "## C++ & Go: what's _new_", "## Twice", "```sh", "# no heading", "```", "## Twice",
		"### A [link](x.md) — über", "## snake_case", `<a id="by-hand"></a>`,
	}, "\n")
	got := anchors(page)
	for _, want := range []string{
		"the-story-on-kube-x", "c--go-whats-new", "twice", "twice-1", "a-link--über", "snake_case", "by-hand",
	} {
		if !got[want] {
			t.Errorf("anchors = %v, want %q among them", got, want)
		}
	}
	if len(got) != 7 {
		t.Errorf("anchors = %v, want 7", got)
	}
}

// filesEndingIn returns the paths with one of the suffixes, relative to the root of the repository.
// Hidden directories other than .github, and bin, hold nothing of the repository's own.
func filesEndingIn(t *testing.T, suffixes ...string) (paths []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(root), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		isHidden := strings.HasPrefix(entry.Name(), ".") && path != "." && path != ".github"
		if entry.IsDir() && (isHidden || path == "bin") {
			return fs.SkipDir
		}
		if !entry.IsDir() && slices.ContainsFunc(suffixes, func(s string) bool { return strings.HasSuffix(path, s) }) {
			paths = append(paths, path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return paths
}

func readPage(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(root, path))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

var (
	fenced      = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	codeLine    = regexp.MustCompile("(?m)^(    |\t).*$") // an indented code block; nested lists here are indented by two
	codeSpan    = regexp.MustCompile("`[^`\n]+`")
	inlineLink  = regexp.MustCompile(`\]\(<?([^)\s>]+)>?(?:\s+"[^"]*")?\)`)
	definedLink = regexp.MustCompile(`(?m)^\[[^\]]+\]:\s*(\S+)`)
	heading     = regexp.MustCompile(`(?m)^#{1,6}\s+(.*?)\s*#*$`)
	linkText    = regexp.MustCompile(`!?\[([^\]]*)\]\([^)]*\)`)
	emphasis    = regexp.MustCompile(`(^|\W)[*_]+(\S(?:.*?\S)?)[*_]+(\W|$)`)
	explicit    = regexp.MustCompile(`<a (?:id|name)="([^"]+)"`)
)

// links returns the targets of all links and images in a page, those in code left out.
func links(page string) (targets []string) {
	page = fenced.ReplaceAllString(page, "")
	page = codeLine.ReplaceAllString(page, "")
	page = codeSpan.ReplaceAllString(page, "code")
	for _, pattern := range []*regexp.Regexp{inlineLink, definedLink} {
		for _, match := range pattern.FindAllStringSubmatch(page, -1) {
			targets = append(targets, match[1])
		}
	}
	return targets
}

// follow returns an error if a page's link points to nothing in the repository.  Links to other
// sites pass.
func follow(t *testing.T, page, link string) error {
	u, err := url.Parse(link)
	if err != nil || u.Scheme != "" || u.Host != "" {
		return err
	}
	if strings.HasPrefix(u.Path, "/") {
		return fmt.Errorf("begins with a slash: use a relative path")
	}
	target := page
	if u.Path != "" {
		target = filepath.Join(filepath.Dir(page), u.Path)
	}
	if !filepath.IsLocal(target) {
		return fmt.Errorf("leaves the repository")
	}
	if _, err := os.Stat(filepath.Join(root, target)); err != nil {
		return err
	}
	if u.Fragment != "" && !anchors(readPage(t, target))[u.Fragment] {
		return fmt.Errorf("%s has no heading for #%s", target, u.Fragment)
	}
	return nil
}

// anchors returns the anchors of a page: those that GitHub makes of its headings, and explicit
// ones.
func anchors(page string) map[string]bool {
	page = fenced.ReplaceAllString(page, "")
	found := map[string]bool{}
	for _, match := range heading.FindAllStringSubmatch(page, -1) {
		text := linkText.ReplaceAllString(match[1], "$1")
		text = emphasis.ReplaceAllString(text, "$1$2$3")
		slug := strings.Map(func(r rune) rune {
			switch {
			case r == ' ':
				return '-'
			case r == '-', r == '_', unicode.IsLetter(r), unicode.IsDigit(r):
				return unicode.ToLower(r)
			}
			return -1
		}, text)
		anchor := slug
		for n := 1; found[anchor]; n++ {
			anchor = fmt.Sprintf("%s-%d", slug, n)
		}
		found[anchor] = true
	}
	for _, match := range explicit.FindAllStringSubmatch(page, -1) {
		found[match[1]] = true
	}
	return found
}

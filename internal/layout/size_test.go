package layout

import (
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// maxLines is how many lines of code a package may have, blank lines, comment lines and tests
// aside.
const maxLines = 7000

// maxBackward is how much of the references between the files of a package may run backward, in
// percent.  A package is read from its top file down: what a file uses stands in files below it.
// References back up make circles, whose files can be understood only together.  net/http has 17 %.
const maxBackward = 20

// fewReferences is how many references backward say nothing: two files that need each other are a
// large part of a small package.
const fewReferences = 4

// TestPackageSize bounds what somebody has to read who wants to understand a package.
func TestPackageSize(t *testing.T) {
	t.Parallel()
	noCode := regexp.MustCompile(`^\s*(//.*)?$`)
	for _, p := range packages(t) {
		lines := 0
		for _, file := range p.files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for line := range strings.Lines(string(text)) {
				if !noCode.MatchString(strings.TrimSuffix(line, "\n")) {
					lines++
				}
			}
		}
		if lines > maxLines {
			t.Errorf("%s has %d lines of code, want at most %d: move a part that stands alone into a package of its own", p.name, lines, maxLines)
		}
	}
}

// TestReferences bounds the circles between the files of a package.
func TestReferences(t *testing.T) {
	t.Parallel()
	all := packages(t)
	fset := token.NewFileSet()
	exports := make(map[string]string)
	for _, line := range list(t, "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}", "./...") {
		path, file, _ := strings.Cut(line, " ")
		exports[path] = file
	}
	imports := importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	for _, p := range all {
		uses := references(t, fset, imports, p)
		order := arrange(uses)
		back := backward(uses, order)
		if len(back) > fewReferences && 100*len(back) >= maxBackward*len(uses) {
			t.Errorf("%s: %d of %d references between files run backward, want less than %d %%\nfiles, from the top: %v\nbackward: %v",
				p.name, len(back), len(uses), maxBackward, order, back)
		}
	}
}

// source is a package of the main module, without its tests.
type source struct {
	name  string
	files []string
}

func packages(t *testing.T) (all []source) {
	t.Helper()
	for _, line := range list(t, "-f", `{{.ImportPath}} {{.Dir}} {{join .GoFiles " "}}`, "./...") {
		fields := strings.Fields(line)
		p := source{name: strings.TrimPrefix(fields[0], module)}
		for _, file := range fields[2:] {
			p.files = append(p.files, filepath.Join(fields[1], file))
		}
		all = append(all, p)
	}
	return all
}

// reference says that a file uses something that another file of the package declares.
type reference struct{ from, to string }

// references returns each pair of files once.
func references(t *testing.T, fset *token.FileSet, imports types.Importer, p source) (found []reference) {
	t.Helper()
	var files []*ast.File
	for _, name := range p.files {
		file, err := parser.ParseFile(fset, name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	info := &types.Info{Uses: make(map[*ast.Ident]types.Object)}
	config := types.Config{Importer: imports}
	pkg, err := config.Check(module+p.name, fset, files, info)
	if err != nil {
		t.Fatal(err)
	}
	seen := make(map[reference]bool)
	for name, object := range info.Uses {
		if object.Pkg() != pkg {
			continue
		}
		r := reference{filepath.Base(fset.File(name.Pos()).Name()), filepath.Base(fset.File(object.Pos()).Name())}
		if r.from != r.to && !seen[r] {
			seen[r] = true
			found = append(found, r)
		}
	}
	return found
}

// arrange orders files so that few references run backward.  It moves one file at a time, as long
// as that helps.
func arrange(uses []reference) []string {
	var order []string
	for _, r := range uses {
		order = append(order, r.from, r.to)
	}
	slices.Sort(order)
	order = slices.Compact(order)
	least := len(backward(uses, order))
	for improved := true; improved; {
		improved = false
		for from := range order {
			for to := range order {
				next := slices.Insert(slices.Delete(slices.Clone(order), from, from+1), to, order[from])
				if n := len(backward(uses, next)); n < least {
					order, least, improved = next, n, true
				}
			}
		}
	}
	return order
}

// backward returns the references to files that stand before the one that uses them.
func backward(uses []reference, order []string) (back []reference) {
	place := make(map[string]int, len(order))
	for i, file := range order {
		place[file] = i
	}
	for _, r := range uses {
		if place[r.from] > place[r.to] {
			back = append(back, r)
		}
	}
	return back
}

func TestArrange(t *testing.T) {
	t.Parallel()
	uses := []reference{{"c", "a"}, {"c", "b"}, {"a", "b"}, {"b", "d"}, {"d", "b"}}
	if got := arrange(uses); !slices.Equal(got[:2], []string{"c", "a"}) || len(backward(uses, got)) != 1 {
		t.Errorf("got %v, want c, a, and one of the circle b, d behind the other", got)
	}
}

package layout

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
)

// maxMethods is how many methods a type may have.  A type with more has several duties, and each of
// its methods can touch the state of all.
const maxMethods = 40

// TestMethodsPerType counts the methods that the source declares for each type, tests aside.
func TestMethodsPerType(t *testing.T) {
	t.Parallel()
	count := countMethods(t, "../..")
	if len(count) == 0 {
		t.Fatal("no type with methods was found")
	}
	for name, n := range count {
		if n > maxMethods {
			t.Errorf("%s has %d methods, want at most %d: give some of its duties to types of their own", name, n, maxMethods)
		}
	}
}

// countMethods returns the number of methods of each type below a directory, by "package.Type",
// where the package is its path.
func countMethods(t *testing.T, root string) map[string]int {
	t.Helper()
	count := map[string]int{}
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if name := d.Name(); d.IsDir() && path != root && (name == "testdata" || strings.HasPrefix(name, ".")) {
			return fs.SkipDir
		}
		if d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		pkg, err := filepath.Rel(root, filepath.Dir(path))
		if err != nil {
			return err
		}
		for _, d := range file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Recv != nil {
				count[filepath.ToSlash(pkg)+"."+receiver(f.Recv.List[0].Type)]++
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return count
}

// receiver returns the name of a receiver's type, without a pointer or type parameters.
func receiver(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.StarExpr:
		return receiver(e.X)
	case *ast.IndexExpr:
		return receiver(e.X)
	case *ast.IndexListExpr:
		return receiver(e.X)
	case *ast.Ident:
		return e.Name
	}
	return ""
}

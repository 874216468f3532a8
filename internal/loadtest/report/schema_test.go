package report

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

// TestFieldsHaveComments requires a comment on each field of the JSON reports.  The manual refers its
// readers to these comments, and has no list of its own.
func TestFieldsHaveComments(t *testing.T) {
	t.Parallel()
	commented := commentedFields(t, ".", "../ledger")
	seen := map[reflect.Type]bool{}

	var check func(reflect.Type)
	check = func(typ reflect.Type) {
		switch typ.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Map:
			check(typ.Elem())
		case reflect.Struct:
			if seen[typ] || typ.PkgPath() == "time" {
				return
			}
			seen[typ] = true
			for f := range typ.Fields() {
				name := path.Base(typ.PkgPath()) + "." + typ.Name() + "." + f.Name
				if !f.Anonymous && !commented[name] {
					t.Errorf("%s has no comment", name)
				}
				check(f.Type)
			}
		}
	}
	check(reflect.TypeFor[Report]())
	check(reflect.TypeFor[Capacity]())
}

// commentedFields returns the fields that have a comment in the packages of some directories, each as
// "package.Type.Field".
func commentedFields(t *testing.T, dirs ...string) map[string]bool {
	t.Helper()
	commented := map[string]bool{}
	for _, dir := range dirs {
		paths, err := filepath.Glob(filepath.Join(dir, "*.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, source := range paths {
			file, err := parser.ParseFile(token.NewFileSet(), source, nil, parser.ParseComments|parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			for node := range ast.Preorder(file) {
				if spec, ok := node.(*ast.TypeSpec); ok {
					for _, field := range fieldsWithComments(spec) {
						commented[file.Name.Name+"."+spec.Name.Name+"."+field] = true
					}
				}
			}
		}
	}
	return commented
}

// fieldsWithComments returns the names of a struct's fields that have a comment above or beside them.
func fieldsWithComments(spec *ast.TypeSpec) (names []string) {
	structure, ok := spec.Type.(*ast.StructType)
	if !ok {
		return nil
	}
	for _, field := range structure.Fields.List {
		if strings.TrimSpace(field.Doc.Text()+field.Comment.Text()) == "" {
			continue
		}
		for _, name := range field.Names {
			names = append(names, name.Name)
		}
	}
	return names
}

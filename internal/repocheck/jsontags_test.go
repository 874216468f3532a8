package repocheck

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// onlyJSON has the packages whose json tags are for files, pages and output, and never meet a Pyro call.
const onlyJSON = "cluster/internal/storage cmd/... internal/base/protocol/jobview internal/cli/... " +
	"internal/node/diagnosis loadtest/internal/pyclient loadtest/bench/internal/peer internal/loadtest/report"

// A user cannot add a pyro tag to our types, so none of them may cause package python's error or warning
// about json tags.  The test reads the source, since no run sends every type.
func TestOwnJSONTagsNeedNoPyroTag(t *testing.T) {
	t.Parallel()
	const filesOfPackage = "{{range .GoFiles}}{{$.ImportPath}}/{{.}}\n{{end}}"
	files := token.NewFileSet()
	for _, line := range list(t, "-f", filesOfPackage, "./...") {
		name := strings.TrimPrefix(line, module)
		if matches(onlyJSON, filepath.Dir(name)) {
			continue
		}
		file, err := parser.ParseFile(files, "../../"+name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			if f, ok := node.(*ast.Field); ok && needsPyroTag(f) {
				t.Errorf("%s: %s differs from the name on the wire: add a pyro tag", files.Position(f.Pos()), f.Tag.Value)
			}
		}
	}
}

func needsPyroTag(f *ast.Field) bool {
	if f.Tag == nil {
		return false
	}
	tag := reflect.StructTag(strings.Trim(f.Tag.Value, "`"))
	_, hasPyroTag := tag.Lookup("pyro")
	jsonName, _, _ := strings.Cut(tag.Get("json"), ",")
	if hasPyroTag || jsonName == "" {
		return false
	}
	if len(f.Names) == 0 {
		return true // an embedded struct has no name on the wire
	}
	return f.Names[0].IsExported() && jsonName != python.FieldName(f.Names[0].Name)
}

// Command apidiff prints the incompatible changes of a module's supported API.
//
//	apidiff OLD_DIRECTORY NEW_DIRECTORY PACKAGE[.NAME]...
//
// A PACKAGE is a path within the module, or "." for its root.  With a NAME, only that name is compared, together with
// the constants and variables of that type.  Names that were deprecated in the old version are left out.
//
// golang.org/x/exp/cmd/apidiff reports a type that has moved to another package as changed, even if
// an alias stays behind, and does not compare the fields and methods behind an alias.  This command
// follows the alias.
package main

import (
	"cmp"
	"fmt"
	"go/token"
	"go/types"
	"log"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) < 4 {
		log.Fatal("usage: apidiff OLD_DIRECTORY NEW_DIRECTORY PACKAGE[.NAME]...")
	}
	api := parseAPI(os.Args[3:])
	before, after := load(os.Args[1], api), load(os.Args[2], api)
	paths := slices.Sorted(maps.Keys(before))
	var moves []move
	for _, path := range paths {
		if after[path] != nil {
			moves = append(moves, findMoves(path, before[path].Types, after[path].Types)...)
		}
	}
	newNames := map[string]string{}
	for _, m := range moves {
		newNames[fullName(m.from)] = fullName(m.to)
	}

	var report []string
	add := func(path string, changes []string) {
		for _, change := range changes {
			if api.covers(path, before[path], subject(change)) {
				report = append(report, "./"+path+"."+change)
			}
		}
	}
	for _, path := range paths {
		if after[path] == nil {
			report = append(report, "package "+path+": removed")
			continue
		}
		add(path, compare(before[path].Types, after[path].Types, newNames))
	}
	for _, m := range moves {
		add(m.path, m.compareMembers(newNames))
	}
	slices.Sort(report)
	for _, line := range slices.Compact(report) {
		fmt.Println(line)
	}
}

// load returns those packages of the API that the module in dir has, by their paths within it.
func load(dir string, api supported) map[string]*packages.Package {
	var patterns []string
	for path := range api {
		if sources, _ := filepath.Glob(filepath.Join(dir, path, "*.go")); len(sources) > 0 {
			patterns = append(patterns, "./"+path)
		}
	}
	mode := packages.NeedName | packages.NeedTypes | packages.NeedModule | packages.NeedSyntax
	all, err := packages.Load(&packages.Config{Dir: dir, Mode: mode}, patterns...)
	if err != nil || packages.PrintErrors(all) > 0 {
		log.Fatalf("load %s: %v", dir, err)
	}
	byPath := map[string]*packages.Package{}
	for _, p := range all {
		path := strings.TrimPrefix(p.PkgPath+"/", p.Module.Path+"/")
		byPath[cmp.Or(strings.TrimSuffix(path, "/"), ".")] = p
	}
	return byPath
}

// A move is an exported type name that stands for a type of another package, before or after.
type move struct {
	path     string          // the package that exports the name
	from, to *types.TypeName // the declarations behind the name, before and after
}

func findMoves(path string, before, after *types.Package) (moves []move) {
	for _, name := range before.Scope().Names() {
		from, to := declaration(before, name), declaration(after, name)
		if token.IsExported(name) && from != nil && to != nil && (from.Pkg() != before || to.Pkg() != after) {
			moves = append(moves, move{path, from, to})
		}
	}
	return moves
}

// declaration returns the defined type that a name stands for, or nil.
func declaration(p *types.Package, name string) *types.TypeName {
	if obj, ok := p.Scope().Lookup(name).(*types.TypeName); ok {
		if named, ok := types.Unalias(obj.Type()).(*types.Named); ok && named.Obj().Pkg() != nil {
			return named.Obj()
		}
	}
	return nil
}

func fullName(obj types.Object) string { return obj.Pkg().Path() + "." + obj.Name() }

// compareMembers compares the two packages that declare the type, and returns what concerns it.
func (m move) compareMembers(newNames map[string]string) []string {
	name, target := m.from.Name(), m.to.Pkg()
	if name != m.to.Name() { // apidiff pairs types by name
		target.Scope().Insert(types.NewTypeName(token.NoPos, target, name, m.to.Type()))
		if declaration(target, name) != m.to {
			return []string{name + ": cannot be compared, since " + target.Path() + " has another " + name}
		}
	}
	concerns := regexp.MustCompile(`^(\(\*)?` + name + `\b|^[^:]*method set of \*?` + name + `:`)
	return slices.DeleteFunc(compare(m.from.Pkg(), target, newNames), func(change string) bool { return !concerns.MatchString(change) })
}

var (
	typeChange = regexp.MustCompile(`: changed from (.*) to (.*)$`)
	typeName   = regexp.MustCompile(`[\w./-]*\w`)
)

// compare returns the incompatible changes, except those of types that are only spelled differently.
func compare(before, after *types.Package, newNames map[string]string) (changes []string) {
	for _, change := range apidiff.Changes(before, after).Changes {
		m := typeChange.FindStringSubmatch(change.Message)
		if !change.Compatible && (m == nil || spell(m[1], before, newNames) != spell(m[2], after, nil)) {
			changes = append(changes, change.Message)
		}
	}
	return changes
}

// spell rewrites a type that is written relative to p with full names, and those in newNames
// replaced.
func spell(text string, p *types.Package, newNames map[string]string) string {
	return typeName.ReplaceAllStringFunc(text, func(word string) string {
		name := strings.TrimPrefix(word, "...")
		dots, owner := word[:len(word)-len(name)], p
		if i := strings.LastIndexByte(name, '.'); i >= 0 {
			owner = imported(p, name[:i])
			if owner == nil {
				return word
			}
			name = name[i+1:]
		}
		obj := declaration(owner, name)
		if obj == nil {
			return word
		}
		if moved, ok := newNames[fullName(obj)]; ok {
			return dots + moved
		}
		return dots + fullName(obj)
	})
}

// imported returns the package with a path among p and its dependencies, or nil.
func imported(p *types.Package, path string) *types.Package {
	seen := map[*types.Package]bool{}
	for queue := []*types.Package{p}; len(queue) > 0; queue = queue[1:] {
		if q := queue[0]; q.Path() == path {
			return q
		} else if !seen[q] {
			seen[q] = true
			queue = append(queue, q.Imports()...)
		}
	}
	return nil
}

package main

import (
	"go/ast"
	"go/types"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

// supported maps the path of a package to its supported names.  No names stand for the whole package.
type supported map[string][]string

func parseAPI(args []string) supported {
	api := supported{}
	for _, arg := range args {
		if path, name, hasName := strings.Cut(arg, "."); hasName && arg != "." {
			api[path] = append(api[path], name)
		} else {
			api[path] = nil
		}
	}
	return api
}

// subject returns the name that a message of apidiff is about, such as "T.M" for "(*T).M: removed".
func subject(change string) string {
	name, _, _ := strings.Cut(change, ":")
	name, receiver, isPromoted := strings.Cut(name, ", method set of ")
	if isPromoted {
		name = receiver + name[strings.LastIndexByte(name, '.'):]
	}
	return receiverSyntax.ReplaceAllString(name, "")
}

var receiverSyntax = regexp.MustCompile(`[(*)]|\[.*\]`)

// covers reports whether programs could rely on a name, such as "F" or "T.Field", of the old package.
func (api supported) covers(path string, old *packages.Package, name string) bool {
	topLevel, _, _ := strings.Cut(name, ".")
	if deprecated := deprecatedNames(old); deprecated[name] || deprecated[topLevel] {
		return false
	}
	names := api[path]
	if names == nil || slices.Contains(names, topLevel) {
		return true
	}
	obj := old.Types.Scope().Lookup(topLevel)
	return obj != nil && slices.Contains(names, types.TypeString(obj.Type(), types.RelativeTo(old.Types)))
}

var deprecation = regexp.MustCompile(`(?m)^Deprecated: `)

// deprecatedNames returns the names that a package marks as deprecated.  Members have the form "T.M".
func deprecatedNames(p *packages.Package) map[string]bool {
	deprecated := map[string]bool{}
	mark := func(prefix string, names []*ast.Ident, comments ...*ast.CommentGroup) {
		for _, comment := range comments {
			if deprecation.MatchString(comment.Text()) {
				for _, name := range names {
					deprecated[prefix+name.Name] = true
				}
			}
		}
	}
	for _, file := range p.Syntax {
		var group *ast.GenDecl // the declaration around the current node
		var owner string       // the type around the current field
		ast.Inspect(file, func(node ast.Node) bool {
			switch node := node.(type) {
			case *ast.FuncDecl:
				mark(receiverPrefix(node), []*ast.Ident{node.Name}, node.Doc)
				return false
			case *ast.GenDecl:
				group = node
			case *ast.ValueSpec:
				mark("", node.Names, group.Doc, node.Doc, node.Comment)
				return false
			case *ast.TypeSpec:
				owner = node.Name.Name
				mark("", []*ast.Ident{node.Name}, group.Doc, node.Doc, node.Comment)
			case *ast.Field:
				mark(owner+".", node.Names, node.Doc, node.Comment)
			}
			return true
		})
	}
	return deprecated
}

// receiverPrefix returns "T." for a method of T, and "" for a function.
func receiverPrefix(f *ast.FuncDecl) string {
	if f.Recv == nil {
		return ""
	}
	return receiverSyntax.ReplaceAllString(types.ExprString(f.Recv.List[0].Type), "") + "."
}

// Package authorship tells the types that a program declares from those that its author cannot change.
package authorship

import (
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
)

// IsForeign reports whether another module declares a type, or protoc has generated it.  It is false for a type without
// a name.
func IsForeign(t reflect.Type) bool {
	return t.PkgPath() != "" && (!isOwnPackage(t.PkgPath()) || isProtobuf(t))
}

// isProtobuf reports whether t is a protobuf message.  A struct that embeds one has its methods, but is none.
func isProtobuf(t reflect.Type) bool {
	if t.Kind() != reflect.Struct || !hasProtoReflect(reflect.PointerTo(t)) {
		return false
	}
	for f := range t.Fields() {
		if f.Anonymous && (hasProtoReflect(f.Type) || hasProtoReflect(reflect.PointerTo(f.Type))) {
			return false
		}
	}
	return true
}

func hasProtoReflect(t reflect.Type) bool {
	_, ok := t.MethodByName("ProtoReflect")
	return ok
}

var buildInfo = sync.OnceValues(debug.ReadBuildInfo)

// isOwnPackage reports whether the package with this import path belongs to the program's main module.
func isOwnPackage(path string) bool {
	path = strings.TrimSuffix(path, "_test")
	if path == "main" || path == "command-line-arguments" {
		return true
	}
	build, ok := buildInfo()
	if !ok {
		return false
	}

	// The path of one module may begin with that of another, and the longest one has the package.
	var module *debug.Module
	for _, m := range slices.Concat([]*debug.Module{&build.Main}, build.Deps) {
		hasPackage := path == m.Path || strings.HasPrefix(path, m.Path+"/")
		if hasPackage && (module == nil || len(m.Path) > len(module.Path)) {
			module = m
		}
	}
	if module == nil {
		return false
	}
	if build.Main.Path == "" { // "go run main.go" lists the main module among the dependencies.
		return module.Version == "(devel)" && module.Replace == nil
	}
	return module == &build.Main
}

package python

import (
	"runtime/debug"
	"slices"
	"strings"
	"sync"
)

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

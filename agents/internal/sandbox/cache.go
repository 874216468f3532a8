package sandbox

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// maxCacheBytes bounds the directory of compiled modules.  One in Go takes some 14 MB there.
const maxCacheBytes = 1 << 30

// prune removes the oldest compiled modules until the rest has at most maxBytes.  The engine never
// removes any, and compiles a module again whose file is missing.  Errors do not count: other
// processes may use the directory, too.
func prune(dir string, maxBytes int64) {
	type file struct {
		path string
		fs.FileInfo
	}
	var files []file
	versions, _ := os.ReadDir(dir)
	for _, version := range versions {
		// The engine has a directory for each of its versions.  What else is here is not ours.
		if ours, _ := filepath.Match("wazero-*", version.Name()); !ours {
			continue
		}
		entries, _ := os.ReadDir(filepath.Join(dir, version.Name()))
		for _, e := range entries {
			if info, err := e.Info(); err == nil && info.Mode().IsRegular() {
				files = append(files, file{filepath.Join(dir, version.Name(), e.Name()), info})
			}
		}
	}
	slices.SortFunc(files, func(a, b file) int { return b.ModTime().Compare(a.ModTime()) })
	for _, f := range files {
		if maxBytes -= f.Size(); maxBytes < 0 {
			_ = os.Remove(f.path)
		}
	}
}

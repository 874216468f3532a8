package sandbox

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// maxCacheBytes bounds the directory of compiled modules.  A module written in Go takes about 14
// MB.
const maxCacheBytes = 1 << 30

// prune removes the oldest compiled modules until at most maxBytes remain.  The engine never
// removes any, and recompiles a module whose file is missing.  Errors are ignored, since other
// processes may use the directory too.
func prune(dir string, maxBytes int64) {
	type file struct {
		path string
		fs.FileInfo
	}
	var files []file
	versions, _ := os.ReadDir(dir)
	for _, version := range versions {
		// The engine has a directory for each of its versions.  Leave all other entries alone.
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
		maxBytes -= f.Size()
		if maxBytes < 0 {
			_ = os.Remove(f.path)
		}
	}
}

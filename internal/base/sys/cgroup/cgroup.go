// Package cgroup reads the limits of memory that Linux puts on this process, with version 1 or 2 of cgroups.
package cgroup

import (
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// Usage is the memory of a cgroup, in bytes.  Used leaves out the page cache, which the kernel frees
// before it kills a process.
type Usage struct{ Used, Limit int64 }

// Version 1 shows a number above noLimit for a cgroup without a limit.
const noLimit = 1 << 62

type layout struct {
	mount, limitFile string
	counters         []string
}

var (
	v1 = layout{"sys/fs/cgroup/memory", "memory.limit_in_bytes", []string{"total_rss", "total_shmem"}}
	v2 = layout{"sys/fs/cgroup", "memory.max", []string{"anon", "shmem"}}
)

// Memory returns the usage of each cgroup that limits this process.  root is the root directory.
func Memory(root fs.FS) (usages []Usage) {
	for line := range strings.SplitSeq(read(root, "proc/self/cgroup"), "\n") {
		_, entry, _ := strings.Cut(line, ":")
		controllers, own, isValid := strings.Cut(entry, ":")
		switch {
		case isValid && controllers == "":
			usages = append(usages, v2.withAncestors(root, own)...)
		case slices.Contains(strings.Split(controllers, ","), "memory"):
			usages = append(usages, v1.withAncestors(root, own)...)
		}
	}
	return usages
}

// withAncestors reads a cgroup and those above it.  A container may see its own as the root.
func (l layout) withAncestors(root fs.FS, own string) (usages []Usage) {
	for dir := path.Join(l.mount, own); strings.HasPrefix(dir, l.mount); dir = path.Dir(dir) {
		limit, err := strconv.ParseInt(read(root, path.Join(dir, l.limitFile)), 10, 64)
		if err != nil || limit >= noLimit {
			continue // The cgroup is not visible here, or has no limit.
		}
		usage := Usage{Limit: limit}
		for line := range strings.SplitSeq(read(root, path.Join(dir, "memory.stat")), "\n") {
			counter, value, _ := strings.Cut(line, " ")
			bytes, err := strconv.ParseInt(value, 10, 64)
			if err == nil && slices.Contains(l.counters, counter) {
				usage.Used += bytes
			}
		}
		usages = append(usages, usage)
	}
	return usages
}

// read returns the text of a file, or "" if it cannot be read, as on other systems.
func read(root fs.FS, name string) string {
	text, _ := fs.ReadFile(root, name)
	return strings.TrimSpace(string(text))
}

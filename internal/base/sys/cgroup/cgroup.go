// Package cgroup reads the limits that Linux puts on this process, with version 1 or 2 of cgroups.
package cgroup

import (
	"io/fs"
	"iter"
	"math"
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

const mount = "sys/fs/cgroup"

// Memory returns the usage of each cgroup that limits this process.  root is the root directory.
func Memory(root fs.FS) (usages []Usage) {
	for dir, isV2 := range directories(root, "memory") {
		limitFile, counters := "memory.limit_in_bytes", []string{"total_rss", "total_shmem"}
		if isV2 {
			limitFile, counters = "memory.max", []string{"anon", "shmem"}
		}
		limit, err := strconv.ParseInt(read(root, dir, limitFile), 10, 64)
		if err != nil || limit >= noLimit {
			continue // The cgroup is not visible here, or has no limit.
		}
		usage := Usage{Limit: limit}
		for line := range strings.SplitSeq(read(root, dir, "memory.stat"), "\n") {
			counter, value, _ := strings.Cut(line, " ")
			bytes, err := strconv.ParseInt(value, 10, 64)
			if err == nil && slices.Contains(counters, counter) {
				usage.Used += bytes
			}
		}
		usages = append(usages, usage)
	}
	return usages
}

// Cores returns the CPU quota of this process in cores, or infinity if it has none.  root is the root directory.
func Cores(root fs.FS) float64 {
	cores := math.Inf(1)
	for dir, isV2 := range directories(root, "cpu") {
		var quota, period string
		if isV2 {
			quota, period, _ = strings.Cut(read(root, dir, "cpu.max"), " ")
		} else {
			quota, period = read(root, dir, "cpu.cfs_quota_us"), read(root, dir, "cpu.cfs_period_us")
		}
		// Without a quota the text is "max" or "-1".  A text that is no number gives 0.
		q, _ := strconv.ParseFloat(quota, 64)
		p, _ := strconv.ParseFloat(period, 64)
		if q > 0 && p > 0 {
			cores = min(cores, q/p)
		}
	}
	return cores
}

// directories yields the process's cgroups for a controller, and those above them, since a container may
// see its own as the root.  The second value says that a cgroup is of version 2.
func directories(root fs.FS, controller string) iter.Seq2[string, bool] {
	return func(yield func(string, bool) bool) {
		for line := range strings.SplitSeq(read(root, "proc/self", "cgroup"), "\n") {
			_, entry, _ := strings.Cut(line, ":")
			controllers, own, isValid := strings.Cut(entry, ":")
			isV2, top := isValid && controllers == "", mount
			if slices.Contains(strings.Split(controllers, ","), controller) {
				top = path.Join(mount, controller)
			} else if !isV2 {
				continue
			}
			for dir := path.Join(top, own); strings.HasPrefix(dir, top); dir = path.Dir(dir) {
				if !yield(dir, isV2) {
					return
				}
			}
		}
	}
}

// read returns the text of a file, or "" if it cannot be read, as on other systems.
func read(root fs.FS, dir, name string) string {
	text, _ := fs.ReadFile(root, path.Join(dir, name))
	return strings.TrimSpace(string(text))
}

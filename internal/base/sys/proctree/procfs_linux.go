package proctree

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
)

// process is a part of /proc/PID/stat, see proc_pid_stat(5).
type process struct {
	pid, parent, group int
	started            uint64 // clock ticks since boot
}

func readProcess(pid int) (process, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return process{}, err
	}
	// Field 2 is the name in parentheses, and may contain anything.  fields[0] is field 3.
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(fields) < 20 {
		return process{}, fmt.Errorf("stat of process %d: %d fields after the name, want at least 20", pid, len(fields))
	}
	parent, errParent := strconv.Atoi(fields[1])
	group, errGroup := strconv.Atoi(fields[2])
	started, errStarted := strconv.ParseUint(fields[19], 10, 64)
	return process{pid, parent, group, started}, errors.Join(errParent, errGroup, errStarted)
}

// descendants returns the children of root that follow accepts, and all processes below them,
// parents first.  It reads all of /proc, since not every kernel has the file that lists children.
// Processes that start or are reparented meanwhile may be missing.
func descendants(root int, follow func(child process) bool) []process {
	children := map[int][]process{}
	entries, _ := os.ReadDir("/proc") // callers repeat the search until no process is left
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		if p, err := readProcess(pid); err == nil && (p.parent != root || follow(p)) {
			children[p.parent] = append(children[p.parent], p)
		}
	}
	found := children[root]
	delete(children, root)
	for i := 0; i < len(found); i++ {
		found = append(found, children[found[i].pid]...)
	}
	return found
}

//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// sample is what the fleet has used and counted up to some time.
type sample struct {
	report
	time                  time.Time
	nodes                 [nodeCount]usage
	nodesCPU, programsCPU time.Duration
}

// sample reads the fleet's usage and counters.  All nodes must be up.
func (f *fleet) sample(ctx context.Context) (s sample, err error) {
	s.report, err = f.report(ctx)
	if err != nil {
		return s, err
	}
	s.time = time.Now()
	for node := range nodeCount {
		s.nodes[node], err = usageOf(f.nodes.PID(node))
		if err != nil {
			return s, err
		}
		s.nodesCPU += s.nodes[node].cpu
	}
	for _, crowds := range f.crowds {
		for _, c := range crowds {
			cpu, err := cpuTime(c.PID())
			if err != nil {
				return s, err
			}
			s.programsCPU += cpu
		}
	}
	return s, nil
}

// usage is what the kernel says of a process.
type usage struct {
	cpu         time.Duration
	residentMiB float64
	sockets     int // its connections, and a few listeners
}

func usageOf(pid int) (u usage, err error) {
	u.cpu, err = cpuTime(pid)
	if err != nil {
		return u, err
	}
	memory, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	if err != nil {
		return u, err
	}
	var virtualPages, residentPages int
	if _, err := fmt.Sscan(string(memory), &virtualPages, &residentPages); err != nil {
		return u, err
	}
	u.residentMiB = float64(residentPages*os.Getpagesize()) / (1 << 20)
	files, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	for _, file := range files {
		target, _ := os.Readlink(file) // It may have been closed meanwhile.
		if strings.HasPrefix(target, "socket:") {
			u.sockets++
		}
	}
	return u, err
}

// cpuTime reads the CPU clock of a process (clock_getcpuclockid(3)), which is exact where /proc counts ticks.
func cpuTime(pid int) (time.Duration, error) {
	const scheduled = 2 // CPUCLOCK_SCHED
	var ts unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|scheduled), &ts); err != nil {
		return 0, fmt.Errorf("CPU time of process %d: %w", pid, err)
	}
	return time.Duration(ts.Nano()), nil
}

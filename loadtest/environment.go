package loadtest

import (
	"context"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
)

// environment describes this machine for the report.
func environment(ctx context.Context, cfg *Config) report.Environment {
	e := report.Environment{
		OS: runtime.GOOS, Arch: runtime.GOARCH, CPUs: runtime.GOMAXPROCS(0), CPU: cpuModel(), Kernel: kernel(),
		Go: runtime.Version(), Version: cfg.Version,
	}
	if cfg.needsPython() {
		e.Python = pythonVersion(ctx, cfg.Python)
	}
	return e
}

func cpuModel() string {
	b, _ := os.ReadFile("/proc/cpuinfo")
	for line := range strings.SplitSeq(string(b), "\n") {
		if name, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

func kernel() string {
	b, _ := os.ReadFile("/proc/sys/kernel/osrelease")
	return strings.TrimSpace(string(b))
}

func pythonVersion(ctx context.Context, python string) string {
	out, _ := exec.CommandContext(ctx, python, "-c",
		"import sys, Pyro5; print('Python', sys.version.split()[0], 'Pyro5', Pyro5.__version__)").Output()
	return strings.TrimSpace(string(out))
}

// quietGC lets the collector run less often while calls are measured: the generator's heap is
// small, and each collection costs callers that share its CPUs some latency.  The returned function
// restores the previous setting.
func quietGC() (restore func()) {
	old := debug.SetGCPercent(400)
	return func() { debug.SetGCPercent(old) }
}

package replica

import (
	"context"
	"io/fs"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/cgroup"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/host"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	memoryInterval     = 5 * time.Second
	memoryWarningPause = 10 * time.Minute
	memoryWarningShare = 0.8
)

// watchMemory warns when the process nears its container's limit of memory, until stop is called.
// Garbage counts as used until Go returns it to the system, so GOMEMLIMIT should be below 80 % of the limit.
// root is the root directory.
func watchMemory(ctx context.Context, root fs.FS, logger *slog.Logger) (stop func()) {
	isSimulated := host.From(ctx) != nil
	if isSimulated || len(cgroup.Memory(root)) == 0 {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		pause := memoryInterval
		for deadline.Sleep(ctx, pause) {
			pause = checkMemory(root, logger)
		}
	})
	return func() {
		cancel()
		watching.Wait()
	}
}

// checkMemory warns if memory is tight, and returns the time until the next check.
func checkMemory(root fs.FS, logger *slog.Logger) time.Duration {
	usages := cgroup.Memory(root)
	isTight := func(u cgroup.Usage) bool { return float64(u.Used) >= memoryWarningShare*float64(u.Limit) }
	i := slices.IndexFunc(usages, isTight)
	if i < 0 {
		return memoryInterval
	}
	logger.Warn("the container nears its limit of memory, and all replicas may be killed together: raise the limit, or remove data",
		slog.Int64("used-mib", usages[i].Used>>20), slog.Int64("limit-mib", usages[i].Limit>>20))
	return memoryWarningPause
}

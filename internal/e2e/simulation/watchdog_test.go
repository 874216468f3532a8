package simulation

import (
	"context"
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// These are real seconds for which simulated time may stand still.  A whole schedule takes a few.
// But the simulation yields the cores to everything else, so on a busy machine a goroutine that can
// run may get less than a second of them in a minute.
const (
	timeoutWhileBlocked  = 60
	timeoutWhileRunnable = 600
)

// watchdog ends the process with all stacks if the count of simulated seconds stands still.
func watchdog(ctx context.Context, seconds *atomic.Int64, dir string) {
	for seen, still := int64(0), 1; deadline.Sleep(ctx, time.Second); still++ {
		if now := seconds.Load(); now != seen {
			seen, still = now, 0
			continue
		}
		if still%timeoutWhileBlocked != 0 {
			continue
		}
		holders := holdersOfTime()
		isDeadlock := len(holders) > 0 && !slices.ContainsFunc(holders, canRun)
		if isDeadlock || still >= timeoutWhileRunnable {
			debug.SetTraceback("all")
			panic(fmt.Sprintf("simulated time has stood still for %d s, see %s; these goroutines spin, or wait for a sync.Mutex:\n%s",
				still, dir, strings.Join(holders, "\n")))
		}
	}
}

// holdersOfTime describes the goroutines that keep simulated time from advancing, each by its state
// and the innermost function of this project.
func holdersOfTime() (holders []string) {
	dump := make([]byte, 32<<20)
	dump = dump[:runtime.Stack(dump, true)]
	for goroutine := range strings.SplitSeq(string(dump), "\n\n") {
		state, frames, _ := strings.Cut(goroutine, "\n")
		if !strings.Contains(state, "synctest bubble") || strings.Contains(state, "(durable)") {
			continue
		}
		_, ours, _ := strings.Cut(frames, "github.com/pyro-cluster/pyro-cluster/")
		function, _, _ := strings.Cut(ours, "\n")
		holders = append(holders, state+" "+function)
	}
	return holders
}

func canRun(holder string) bool {
	return !strings.Contains(holder, "[sync.")
}

func TestWatchdogNamesWhoWaitsForAMutex(t *testing.T) {
	var mu sync.Mutex
	mu.Lock()
	var bubble sync.WaitGroup
	bubble.Go(func() {
		synctest.Test(t, func(*testing.T) {
			mu.Lock()
			defer mu.Unlock()
		})
	})
	defer bubble.Wait()
	defer mu.Unlock()

	var holders []string
	for end := time.Now().Add(5 * time.Minute); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		holders = holdersOfTime()
		if len(holders) == 1 && !canRun(holders[0]) && strings.Contains(holders[0], t.Name()) {
			return
		}
	}
	t.Errorf("got %q, want the one goroutine that waits for the mutex", holders)
}

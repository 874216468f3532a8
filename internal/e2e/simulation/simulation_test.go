package simulation

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/tier"
)

var (
	duration  = flag.Duration("simulate.duration", 0, "real time in which new schedules begin; 0 runs a few fixed seeds")
	firstSeed = flag.Uint64("simulate.seed", 0, "seed of the first schedule; 0 picks one")
	repeat    = flag.Bool("simulate.repeat", false, "give every schedule the first seed")
	output    = flag.String("simulate.output", filepath.Join(e2e.Path("bin"), "simulate"), "directory for the log and histories of a failure")
)

// Totals of the run.
var schedules, injected atomic.Int64

func TestMain(m *testing.M) {
	code, verdict := m.Run(), "no violation"
	if code != 0 {
		verdict = "FAILED"
	}
	fmt.Printf("%s schedules, %s faults, %s\n", thousands(schedules.Load()), thousands(injected.Load()), verdict)
	os.Exit(code)
}

func thousands(n int64) string {
	if n < 1000 {
		return fmt.Sprint(n)
	}
	return fmt.Sprintf("%s,%03d", thousands(n/1000), n%1000)
}

func TestSimulation(t *testing.T) {
	if *duration == 0 && *firstSeed == 0 {
		for seed := range uint64(tier.Samples(20)) {
			simulate(t, 1+seed)
		}
		return
	}
	seed := cmp.Or(*firstSeed, 1+rand.Uint64N(1e9))
	fmt.Println("first seed:", seed)
	for end := time.Now().Add(*duration); simulate(t, seed) && time.Now().Before(end); {
		if !*repeat {
			seed++
		}
	}
}

// simulate runs one schedule, and reports whether it has passed.  Its directory is written as it goes,
// and so is there after a panic too.
func simulate(t *testing.T, seed uint64) bool {
	schedules.Add(1)
	dir := filepath.Join(*output, fmt.Sprintf("seed-%d-pid-%d", seed, os.Getpid()))
	if err := os.MkdirAll(dir, 0o777); err != nil {
		t.Fatal(err)
	}
	passed := t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
		defer time.AfterFunc(hangTimeout, func() {
			debug.SetTraceback("all")
			panic(fmt.Sprintf("seed %d: simulated time stands still: look for a goroutine that spins, or waits for a sync.Mutex; see %s", seed, dir))
		}).Stop()
		t.Log("log and histories:", dir)
		now := time.Now()
		synctest.Test(t, func(t *testing.T) {
			// A bubble begins in the year 2000, but packages count time from the start of the process.
			time.Sleep(time.Until(now.Truncate(time.Hour).Add(time.Hour)))
			runSchedule(t, seed, dir)
		})
	})
	if passed {
		os.RemoveAll(dir)
	}
	return passed
}

// hangTimeout is real time.  A schedule takes about a second of it.
const hangTimeout = 5 * time.Minute

package simulation

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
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
		for seed := range uint64(4) {
			simulate(t, 1+seed)
		}
		return
	}
	forSeeds(func(seed uint64) bool {
		// A repeated seed hunts for one failure, and TestChanges repeats those of changes.
		return simulate(t, seed) && (*repeat || simulateChange(t, seed))
	})
}

// forSeeds calls run with the seeds that the flags select, until it fails or the time is over.
func forSeeds(run func(seed uint64) (passed bool)) {
	seed := cmp.Or(*firstSeed, 1+rand.Uint64N(1e9))
	fmt.Println("first seed:", seed)
	for end := time.Now().Add(*duration); run(seed) && time.Now().Before(end); {
		if !*repeat {
			seed++
		}
	}
}

// simulate runs one schedule, and reports whether it has passed.
func simulate(t *testing.T, seed uint64) bool {
	return inBubble(t, fmt.Sprint("seed=", seed), func(t *testing.T, dir string) { runSchedule(t, seed, dir) })
}

// inBubble runs a subtest in simulated time, and reports whether it has passed.  Its directory is
// written as it goes, and so is there after a panic too.
func inBubble(t *testing.T, name string, run func(t *testing.T, dir string)) bool {
	schedules.Add(1)
	dir := filepath.Join(*output, fmt.Sprintf("%s-pid-%d", strings.ReplaceAll(name, "=", "-"), os.Getpid()))
	if err := os.MkdirAll(dir, 0o777); err != nil {
		t.Fatal(err)
	}
	passed := t.Run(name, func(t *testing.T) {
		var seconds atomic.Int64
		go watchdog(t.Context(), &seconds, dir)
		t.Log("log and histories:", dir)
		now := time.Now()
		synctest.Test(t, func(t *testing.T) {
			// A bubble begins in the year 2000, but packages count time from the start of the process.
			time.Sleep(time.Until(now.Truncate(time.Hour).Add(time.Hour)))
			go func() {
				for deadline.Sleep(t.Context(), time.Second) {
					seconds.Add(1)
				}
			}()
			run(t, dir)
		})
	})
	if passed {
		os.RemoveAll(dir)
	}
	return passed
}

// TestBugsApply keeps the patches of "make simulate-bugs" in sync with the code.
func TestBugsApply(t *testing.T) {
	patches, _ := filepath.Glob(e2e.Path("internal/e2e/simulation/testdata/bugs/*.patch"))
	if len(patches) == 0 {
		t.Fatal("no patches")
	}
	for _, patch := range patches {
		if out, err := exec.CommandContext(t.Context(), "git", "-C", e2e.Path("."), "apply", "--check", patch).CombinedOutput(); err != nil {
			t.Errorf("%s: %v: %s", filepath.Base(patch), err, out)
		}
	}
}

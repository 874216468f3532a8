package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/examples/sun"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
)

// logbook has the numbers of the pictures that the camera took, as it says itself.
type logbook struct {
	reading sync.WaitGroup // the cameras that still run

	mu      sync.Mutex // guards numbers
	numbers []uint64
}

// follow reads what a camera says until it ends.
func (l *logbook) follow(ctx context.Context, camera *spawn.Process) {
	l.reading.Go(func() {
		for {
			text, err := camera.Line(ctx, "took picture")
			if err != nil {
				return
			}
			number, _ := strconv.ParseUint(text, 10, 64) // check finds a zero
			l.mu.Lock()
			l.numbers = append(l.numbers, number)
			l.mu.Unlock()
		}
	})
}

// check waits for the end of all cameras, and returns how many pictures there must be.  When a
// camera starts, it goes on after the last picture of the topic.  So a number that comes again is
// that of a picture which the topic has lost.
func (l *logbook) check() (last uint64, lost error) {
	l.reading.Wait()
	for _, number := range l.numbers {
		if number <= last {
			return last, fmt.Errorf("picture %d came after %d", number, last)
		}
		last = number
	}
	return last, nil
}

// sight is an image that somebody saw.
type sight struct {
	number uint64
	sum    [sha256.Size]byte
}

// developed returns what the first pictures look like.
func developed(last uint64) (images []sight, err error) {
	for n := uint64(1); n <= last; n++ {
		png, _, err := sun.Develop(sun.Expose(n))
		if err != nil {
			return nil, err
		}
		images = append(images, sight{n, sha256.Sum256(png)})
	}
	return images, nil
}

func readArchive(dir string) (images []sight) {
	files, _ := filepath.Glob(filepath.Join(dir, "*.png")) // the only error is that of a bad pattern
	for _, file := range files {
		var number uint64
		png, err := os.ReadFile(file)
		if err != nil {
			continue // compare misses it
		}
		fmt.Sscanf(filepath.Base(file), "%d.png", &number)
		images = append(images, sight{number, sha256.Sum256(png)})
	}
	return images
}

// await waits until everybody has seen want images, but not for ever.
func await(ctx context.Context, want int, seen ...func() []sight) {
	ctx, cancel := context.WithTimeout(ctx, late)
	defer cancel()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for slices.ContainsFunc(seen, func(f func() []sight) bool { return len(f()) < want }) {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// compare says where what was seen differs from what was taken.
func compare(seen, want []sight) error {
	for i := range min(len(seen), len(want)) {
		switch {
		case seen[i].number != want[i].number:
			return fmt.Errorf("image %d came in place of %d", seen[i].number, want[i].number)
		case seen[i].sum != want[i].sum:
			return fmt.Errorf("image %d does not show picture %[1]d", seen[i].number)
		}
	}
	if len(seen) != len(want) {
		return fmt.Errorf("%d images of %d pictures", len(seen), len(want))
	}
	return nil
}

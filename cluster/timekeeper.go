package cluster

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	// clockPollPeriod is how often the leader reads the clocks of the voters.
	clockPollPeriod = 10 * time.Second
	// stepAfter is how long a quorum must agree on another time before the cluster's time follows.
	stepAfter = 5 * time.Minute
	// maxTermGap is the longest gap between two terms that counts as elapsed time.  A longer one is more
	// likely a wrong clock than downtime, and to keep events for too long is the smaller harm.
	maxTermGap = 7 * 24 * time.Hour
	// maxIdle is how long a leader goes without a write.  Its successor could not tell a longer idle
	// time than maxTermGap from a wrong clock, and would postpone all delayed events by it.
	maxIdle = 24 * time.Hour
	// beginAttempts bounds the polls at the start of a term.  A quorum has just committed an entry, so
	// it nearly always answers the first one.
	beginAttempts = 10
)

// timekeeper keeps the [termClock] of a term close to the wall clocks of a quorum.  Set its fields, call
// Begin, and then Run.
type timekeeper struct {
	Clock  *termClock      // starts at the time of the last command in the state
	Self   string          // id of this node
	Others func() []string // ids of the other voters
	// Read returns the wall clock of a voter, which may be this node.
	Read    func(ctx context.Context, id string) (time.Time, error)
	Timeout time.Duration // timeout of Read; well below clockTolerance
	// Step moves Clock and the time of the state without aging anything, see [fsm.KindSetClock].
	Step func(ctx context.Context, by time.Duration) error
	// Stamped returns the time of the last command, and Stamp commits a command that does nothing.
	Stamped func() int64
	Stamp   func(ctx context.Context) error
	Log     *slog.Logger

	mu    sync.Mutex               // guards wrong
	wrong map[string]time.Duration // see Wrong
}

// clockReading is how far the wall clock of a voter is ahead of the cluster's time.
type clockReading struct {
	id     string
	offset time.Duration
	err    error
}

// Begin advances the clock over the gap since the last command.  Only wall clocks can measure that
// gap, so it counts as elapsed time only if a quorum agrees on it.  hasCommands is false for a new
// cluster, whose time starts at zero.
func (k *timekeeper) Begin(ctx context.Context, hasCommands bool) {
	own := k.read(ctx, k.Self)
	gap, confirmed := own.offset, true
	// If this node's clock agrees with the last command, no poll is needed, so a failover is not
	// delayed.
	if !clocksAgree(gap, 0) {
		readings, quorum := k.poll(ctx, true)
		for attempt := 1; attempt < beginAttempts && len(readings) < quorum; attempt++ {
			readings, quorum = k.poll(ctx, true)
		}
		gap, confirmed = quorumOffset(readings, quorum)
		if !confirmed {
			gap = leastGap(readings)
		}
	}
	if gap <= 0 {
		return // if the state is ahead, Run moves it back
	}
	// A doubtful gap is skipped with a step, which ages nothing.  If the step fails, the gap
	// counts as elapsed time.
	doubtful := hasCommands && (!confirmed || gap > maxTermGap)
	if !doubtful || k.step(ctx, gap) != nil {
		k.Clock.Add(gap)
	}
}

// Run follows the clocks of the voters until ctx ends.
func (k *timekeeper) Run(ctx context.Context) {
	var pending time.Duration // offset on which a quorum agrees
	var since time.Time       // when the quorum began to agree; zero if no step is pending
	for deadline.WaitTick(ctx, clockPollPeriod) {
		readings, quorum := k.poll(ctx, false)
		offset, ok := quorumOffset(readings, quorum)
		k.report(readings)
		switch {
		case ok && clocksAgree(offset, 0):
			k.Clock.Add(offset) // correct the drift
			since = time.Time{}
		case !ok || k.Clock.Now()+int64(offset) < fsm.Epoch:
			since = time.Time{}
		case since.IsZero() || !clocksAgree(offset, pending):
			pending, since = offset, time.Now()
		case time.Since(since) >= stepAfter && k.step(ctx, offset) == nil: // after an error the next poll tries again
			since = time.Time{}
		}
		if idle := time.Duration(k.Clock.Now() - k.Stamped()); idle >= maxIdle {
			_ = k.Stamp(ctx) // after an error the next poll tries again
		}
	}
}

func (k *timekeeper) step(ctx context.Context, by time.Duration) error {
	err := k.Step(ctx, by)
	if err == nil {
		k.Log.Warn("cluster: the cluster's time was stepped to follow the clocks of the nodes; the step does not count for retention",
			"step", by.Round(time.Second))
	}
	return err
}

// Wrong returns the voters whose clocks disagreed with the cluster's time at the latest poll, and by
// how much each was ahead.
func (k *timekeeper) Wrong() map[string]time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	return maps.Clone(k.wrong)
}

// report updates what Wrong returns, and logs the clocks that have gone wrong.
func (k *timekeeper) report(readings []clockReading) {
	before, wrong := k.Wrong(), map[string]time.Duration{}
	for _, r := range readings {
		if clocksAgree(r.offset, 0) {
			continue
		}
		wrong[r.id] = r.offset
		if _, known := before[r.id]; !known {
			k.Log.Warn("cluster: the clock of a node differs from the cluster's time: check its time synchronization",
				"member", r.id, "offset", r.offset.Round(time.Second))
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.wrong = wrong
}

var errLateReading = errors.New("clock: the answer came too late to tell the time")

func (k *timekeeper) read(ctx context.Context, id string) clockReading {
	before := k.Clock.Now()
	wall, err := k.Read(ctx, id)
	now := k.Clock.Now()
	if err == nil && id != k.Self && time.Duration(now-before) > clockTolerance/2 {
		err = errLateReading // this process was paused
	}
	return clockReading{id, wall.Sub(time.Unix(0, now)), err}
}

// poll returns the clocks of the voters that answer, this node's first, and how many make a quorum.
// With hurry it returns as soon as a quorum agrees.
func (k *timekeeper) poll(ctx context.Context, hurry bool) (readings []clockReading, quorum int) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithTimeout(ctx, k.Timeout)
	defer cancel()
	others := k.Others()
	answers := make(chan clockReading, len(others)) // buffered, so that no goroutine blocks
	for _, id := range others {
		wg.Go(func() { answers <- k.read(ctx, id) })
	}
	readings = []clockReading{k.read(ctx, k.Self)}
	quorum = (1+len(others))/2 + 1
	for range others {
		if r := <-answers; r.err == nil {
			readings = append(readings, r)
		}
		if _, ok := quorumOffset(readings, quorum); ok && hurry {
			break
		}
	}
	return readings, quorum
}

// quorumOffset returns the first offset with which a quorum of the readings agrees.
func quorumOffset(readings []clockReading, quorum int) (offset time.Duration, ok bool) {
	for _, r := range readings {
		votes := 0
		for _, other := range readings {
			if clocksAgree(r.offset, other.offset) {
				votes++
			}
		}
		if votes >= quorum {
			return r.offset, true
		}
	}
	return 0, false
}

// leastGap returns the offset of the earliest clock that is not behind the last command, or 0.
func leastGap(readings []clockReading) time.Duration {
	var gaps []time.Duration
	for _, r := range readings {
		if r.offset >= -clockTolerance {
			gaps = append(gaps, r.offset)
		}
	}
	if len(gaps) == 0 {
		return 0
	}
	return slices.Min(gaps)
}

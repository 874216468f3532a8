package conductor

import "time"

// Replies wait for the end of their batch, so a batch is bounded by its estimated duration.  The bound
// grows with the fixed cost of a batch, which it has to amortize.
const (
	minBatchTime = 100 * time.Millisecond
	maxBatchTime = time.Second
	amortization = 8
)

// unbatchedTime is how long calls run one by one after a bad call has made others run again.
const unbatchedTime = time.Minute

// pace holds the measurements by which primary mode sizes its batches.
type pace struct {
	overhead  filtered  // time to read the state and commit it
	tail      filtered  // time of a batch's calls after the first
	unbatched time.Time // each call is a batch of its own until this time
}

// filtered has the last two samples of a duration.  Using the smaller one ignores an outlier.
type filtered [2]time.Duration

func (f *filtered) add(d time.Duration) { f[0], f[1] = f[1], d }
func (f *filtered) get() time.Duration  { return min(f[0], f[1]) }

// batchTime returns the time limit of a batch, given the duration of the primary's last resync.
func (p *pace) batchTime(resync time.Duration) time.Duration {
	return min(max(amortization*max(p.overhead.get(), resync), minBatchTime), maxBatchTime)
}

// replyDelay estimates how long a reply waits after its method has returned.
func (p *pace) replyDelay() time.Duration { return p.overhead.get() + p.tail.get() }

func (p *pace) isUnbatched() bool { return time.Now().Before(p.unbatched) }

// noteBadCall records that a call has spoiled a batch of n calls.
func (p *pace) noteBadCall(n int) {
	if n > 1 || p.isUnbatched() {
		p.unbatched = time.Now().Add(unbatchedTime)
	}
}

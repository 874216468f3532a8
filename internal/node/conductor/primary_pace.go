package conductor

import "time"

// Replies wait for the end of their batch, so a batch is bounded by its estimated duration.  The bound
// grows with the fixed cost of a batch, which it has to amortize.
const (
	minBatchTime = 100 * time.Millisecond
	maxBatchTime = time.Second
	amortization = 8
)

// maxOpenTime is how long a batch takes further calls at most.  Behind a commit that hangs, calls are
// better off in the queue, where they can still be shed or canceled.
const maxOpenTime = 100 * time.Millisecond

// unbatchedTime is how long calls run one by one after a bad call has made others run again.
const unbatchedTime = time.Minute

// pace holds the measurements by which primary mode sizes its batches.
type pace struct {
	saving    filtered  // time to read the state
	commit    filtered  // time to commit it
	tail      filtered  // time of a batch's calls after the first
	unbatched time.Time // each call is a batch of its own until this time
}

// filtered has the last two samples of a duration.  Using the smaller one ignores an outlier.
type filtered [2]time.Duration

func (f *filtered) add(d time.Duration) { f[0], f[1] = f[1], d }
func (f *filtered) get() time.Duration  { return min(f[0], f[1]) }

// overhead returns the fixed cost of a batch.
func (p *pace) overhead() time.Duration { return p.saving.get() + p.commit.get() }

// isSavingCheap reports whether a batch gains by staying open.  Its state is then read between two commits, and not
// during one.  So under load a call takes two savings and two commits, in place of three commits.
func (p *pace) isSavingCheap() bool { return 2*p.overhead() < 3*p.commit.get() }

// batchTime returns the time limit of a batch, given the duration of the primary's last resync.
func (p *pace) batchTime(resync time.Duration) time.Duration {
	return min(max(amortization*max(p.overhead(), resync), minBatchTime), maxBatchTime)
}

// replyDelay estimates how long a reply waits after its method has returned.
func (p *pace) replyDelay() time.Duration { return p.overhead() + p.tail.get() }

func (p *pace) isUnbatched() bool { return time.Now().Before(p.unbatched) }

// noteBadCall records that a call has spoiled a batch of n calls.
func (p *pace) noteBadCall(n int) {
	if n > 1 || p.isUnbatched() {
		p.unbatched = time.Now().Add(unbatchedTime)
	}
}

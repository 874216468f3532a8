package replica

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// Digests.  A second after a write, a replica appends the checksum of all its answers, and the others compare it with
// their own at that event.  So a method that is not deterministic shows long before the next vote.

const (
	digestInterval = time.Second
	// digestHistory is how many events back a replica can compare.  A digest follows its event closely, unless its writer
	// lags, and then that writer compares the digests of the others.
	digestHistory = 4096
	// revoteTime limits the votes that a disagreement causes, since each pauses all replicas for a snapshot.
	revoteTime = 5 * time.Minute
)

// digest is the checksum of the answers up to an event.
type digest struct {
	number uint64
	sum    uint32
}

// digests holds a replica's recent digests, and what their comparison has shown.
type digests struct {
	due chan struct{} // size 1; calls have run

	mu       sync.Mutex // guards what follows
	recent   [digestHistory]digest
	latest   digest
	covered  uint64            // the last event whose digest is in the log
	agreed   [2]uint64         // the last two events at which another replica had the same digest, the later one first
	lastCall map[string]uint64 // the last event that called each method
	// disagreement stays until the replica stops, because the method still needs a fix when the odd replica has left.
	disagreement string
	revoteAt     time.Time
}

// record notes the checksum after the calls of an event.
func (d *digests) record(number uint64, sum uint32, calls []call) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.latest.number <= d.covered {
		signal(d.due)
	}
	d.latest = digest{number, sum}
	d.recent[number%digestHistory] = d.latest
	if d.lastCall == nil {
		d.lastCall = make(map[string]uint64)
	}
	for i := range calls {
		d.lastCall[calls[i].method] = number
	}
}

// takeLatest returns the digest to send, unless another replica has sent one for that event.
func (d *digests) takeLatest() (latest digest, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	ok = d.latest.number > d.covered
	d.covered = max(d.covered, d.latest.number)
	return d.latest, ok
}

// differs compares the digest of another replica with the own one, if that is still known.
func (d *digests) differs(other digest) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.covered = max(d.covered, other.number)
	own := d.recent[other.number%digestHistory]
	if own == other && other.number > d.agreed[0] {
		d.agreed = [2]uint64{other.number, d.agreed[0]}
	}
	return own.number == other.number && own.sum != other.sum
}

// disagree records a difference at or before an event.  It returns the description if it is the first.
func (d *digests) disagree(number uint64) (news string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.disagreement != "" {
		return ""
	}
	since := d.agreed[0]
	if since >= number { // A third replica agrees with this one.
		since = d.agreed[1]
	}
	var suspects []string
	for method, last := range d.lastCall {
		if last > since {
			suspects = append(suspects, method)
		}
	}
	slices.Sort(suspects)
	d.disagreement = fmt.Sprintf("a call up to offset %d has different answers", number)
	if len(suspects) > 0 {
		d.disagreement += ", probably one of " + strings.Join(suspects, ", ")
	}
	return d.disagreement
}

// mayRevote reports whether a disagreement may cause a vote now.
func (d *digests) mayRevote() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Now().Before(d.revoteAt) {
		return false
	}
	d.revoteAt = time.Now().Add(revoteTime)
	return true
}

func (d *digests) currentDisagreement() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.disagreement
}

// sendDigests appends a digest after writes, until ctx ends.
func (m *member) sendDigests(ctx context.Context) error {
	for {
		select {
		case <-m.digests.due:
		case <-ctx.Done():
		}
		if !deadline.Sleep(ctx, digestInterval) {
			return context.Cause(ctx)
		}
		if d, ok := m.digests.takeLatest(); ok && m.door.claim.Load() != nil {
			m.queue.post((&vote{stepDigest, m.id, checksums{d.sum, d.number}}).event())
		}
	}
}

// compareDigest starts a vote if another replica has given other answers.  A replica in the minority then stops.
func (m *member) compareDigest(step vote) {
	other := digest{step.checksums.object, step.checksums.results}
	isOfOwnClaim := m.ownClaim.Offset != 0 && other.number > m.ownClaim.Offset
	if step.member == m.id || !isOfOwnClaim || !m.digests.differs(other) {
		return
	}
	m.noteDisagreement(other.number)
	if m.digests.mayRevote() {
		m.requestMark()
	}
}

func (m *member) noteDisagreement(number uint64) {
	if news := m.digests.disagree(number); news != "" {
		m.logger.Error("the replicas disagree, so a method is not deterministic", slog.String("difference", news))
	}
}

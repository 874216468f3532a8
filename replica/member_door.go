package replica

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/notify"
)

// What callers get from a replica whose build does not run the log.  These errors make them fail over.
var (
	errOtherBuild = python.ConnectionClosedError.New("the replica is a standby, and another build serves")
	errHandover   = python.ConnectionClosedError.New("the replica's build has handed over")
)

// door admits calls while the replica serves.  Otherwise it holds or refuses them, as the standby decides each time
// that it looks at the log and the group.
type door struct {
	claim atomic.Pointer[builds.Claim] // the claim under which the replica serves, or nil
	knock chan struct{}                // size 1; a caller waits for the next look

	mu       sync.Mutex // guards what follows
	changed  notify.Broadcast
	standing builds.Standing
	refusal  error  // nil holds calls
	begun    uint64 // number of the last look that has begun
	decided  uint64 // number of the look that has set refusal
	isLocked bool   // the replica stops
}

// currentClaim returns the claim under which the replica serves, or the zero value.
func (d *door) currentClaim() builds.Claim {
	if claim := d.claim.Load(); claim != nil {
		return *claim
	}
	return builds.Claim{}
}

// enter waits until the replica serves.  Only a look that began after the call may refuse it: the caller may have come
// because the last serving replica has just left the group.
func (d *door) enter(ctx context.Context) error {
	if d.claim.Load() != nil {
		return nil
	}
	d.mu.Lock()
	look := d.begun + 1
	d.mu.Unlock()
	signal(d.knock)
	return d.await(ctx, func() (bool, error) { return d.decided >= look && d.refusal != nil, d.refusal })
}

// awaitVerdict waits until the replica serves, or has a standing to report.
func (d *door) awaitVerdict(ctx context.Context) error {
	return d.await(ctx, func() (bool, error) { return d.standing != builds.Standing{}, nil })
}

// await returns when the replica serves or stops, or when isOver, which runs under the lock, reports true.
func (d *door) await(ctx context.Context, isOver func() (bool, error)) error {
	for {
		d.mu.Lock()
		over, err := isOver()
		isOpen, isLocked, changed := d.claim.Load() != nil, d.isLocked, d.changed.Channel()
		d.mu.Unlock()
		switch {
		case isOpen:
			return nil
		case isLocked:
			return errStopping
		case over:
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// open lets calls in, and reports whether the replica had been waiting.
func (d *door) open(claim builds.Claim) (hadWaited bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	hadWaited = d.standing != builds.Standing{}
	d.claim.Store(&claim)
	d.standing, d.refusal = builds.Standing{}, nil
	d.changed.Wake()
	return hadWaited
}

// lock ends the waits of all callers, now and later.
func (d *door) lock() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.isLocked = true
	d.changed.Wake()
}

func (d *door) beginLook() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.begun++
}

// decide ends a look, and reports whether the standing has changed.
func (d *door) decide(standing builds.Standing, refusal error) (isNews bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	isNews = standing != d.standing
	d.standing, d.refusal, d.decided = standing, refusal, d.begun
	d.changed.Wake()
	return isNews
}

// hold makes calls wait, since the replica is about to serve.
func (d *door) hold() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.refusal = nil
}

func (d *door) currentStanding() builds.Standing {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.standing
}

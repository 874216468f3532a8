package naming

import (
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// This file implements locks on a lease that the caller supplies, which several Lock calls may share.
//
// A lease has one claim of a lock at most.  The calls of this program take turns at it.  Each call
// also gives its claim an id, by which the nodes distinguish it from the claim of another program with
// the same lease.
//
// A call that gives up sends its release while its request for the lock may still be on its way.  If
// that request were applied afterwards, nobody would ever release the lock.  So all requests of one
// call form a [leaderwrite.Series], in which the release makes the nodes reject the earlier ones.

// lockShared is Lock with opts.Lease.
func (c *Coordinator) lockShared(ctx context.Context, name string, opts LockOptions, until time.Time) (*Lock, error) {
	l := &Lock{name: name, lease: opts.Lease, claim: rand.Text()}
	if err := l.takeTurn(ctx, opts.Wait != 0, until); err != nil {
		return nil, err
	}
	l.requests = l.lease.client.session.BeginSeries()
	if err := c.claim(ctx, l, opts, until); err != nil {
		awaitWithdrawal(l.releaseLater(ctx).done, err)
		return nil, err
	}
	return l, nil
}

// withClaim appends the id of the claim to the arguments of a call, if it has one.
func (l *Lock) withClaim(args ...any) []any {
	if l.claim == "" {
		return args
	}
	return append(args, l.claim)
}

// takeTurn waits until no other call of this program claims the lock with the lease.
func (l *Lock) takeTurn(ctx context.Context, isLimited bool, until time.Time) error {
	if err := context.Cause(l.lease.life); err != nil {
		return err
	}
	ctx, cancel := l.lease.Context(ctx)
	defer cancel()
	turn := l.lease.turns.join(l.name)
	if err := turn.take(ctx, isLimited, until); err != nil {
		l.lease.turns.leave(turn)
		return err
	}
	// Wait for the previous call's release, since the lease has that call's claim until then.
	if previous := turn.previous; previous != nil {
		select {
		case <-previous.done:
		case <-ctx.Done():
			turn.pass(previous)
			l.lease.turns.leave(turn)
			return context.Cause(ctx)
		}
	}
	l.turn = turn
	return nil
}

// unlockShared is Unlock for a lock with a shared lease.
func (l *Lock) unlockShared(ctx context.Context) error {
	release := l.releaseLater(ctx)
	ctx, cancel := forCleanup(ctx)
	defer cancel()
	ctx, cancelBounded := l.lease.client.opts.bounded(ctx)
	defer cancelBounded()
	// The id keeps this request from releasing the claim of a later call.
	if release.hasFailed() {
		return l.lease.client.write(ctx, "unlock", nil, l.withClaim(l.name, l.lease.id)...)
	}
	select {
	case <-release.done:
		return release.err
	case <-ctx.Done():
		return unanswered("unlock", context.Cause(ctx))
	}
}

// lockRelease is the release of a claim, which runs in the background.
type lockRelease struct {
	done chan struct{}
	err  error // valid once done is closed
}

// hasFailed reports whether the release has ended with an error, as when the ACL has denied it.
func (r *lockRelease) hasFailed() bool {
	select {
	case <-r.done:
		return r.err != nil
	default:
		return false
	}
}

// releaseLater starts releasing the claim in the background, at most once, and passes the turn on.
func (l *Lock) releaseLater(ctx context.Context) *lockRelease {
	l.release.Do(func() {
		l.released = &lockRelease{done: make(chan struct{})}
		l.turn.pass(l.released)
		go func() {
			defer close(l.released.done)
			defer l.lease.turns.leave(l.turn)
			defer l.lease.client.session.EndSeries(l.requests)
			l.released.err = l.releaseWhileLeased(context.WithoutCancel(ctx))
		}()
	})
	return l.released
}

// releaseRetryDelay is the delay between the attempts to release a claim.
const releaseRetryDelay = 200 * time.Millisecond

// releaseWhileLeased tries until a node answers or the lease is lost.  Nobody else can release the
// claim, so it would otherwise block the lock for as long as the lease is renewed.
func (l *Lock) releaseWhileLeased(ctx context.Context) error {
	for {
		err := l.sendRelease(ctx)
		_, isUnanswered := errors.AsType[*failover.CallError](err)
		if !isUnanswered || !deadline.Sleep(l.lease.life, releaseRetryDelay) {
			return err
		}
	}
}

// sendRelease makes one attempt to release the claim.
func (l *Lock) sendRelease(ctx context.Context) error {
	client := l.lease.client
	ctx, end := l.requests.Number(ctx)
	defer end()
	return client.session.Follow(ctx, func(ctx context.Context) error {
		return client.call(ctx, client.writes, "unlock", nil, l.withClaim(l.name, l.lease.id)...)
	})
}

// lockTurns has the turns of the locks that are claimed with a lease.  The zero value is ready.
type lockTurns struct {
	mu     sync.Mutex // guards what follows
	byName map[string]*lockTurn
}

// lockTurn lets the calls that share a lease claim a lock one after the other, in FIFO order.
type lockTurn struct {
	name     string
	users    int           // calls that wait, hold or release; guarded by lockTurns.mu
	taken    chan struct{} // semaphore of size 1
	previous *lockRelease  // the previous call's release, or nil; guarded by taken
}

// join returns the turn of a lock.  The caller must leave it.
func (t *lockTurns) join(name string) *lockTurn {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byName == nil {
		t.byName = make(map[string]*lockTurn)
	}
	turn := t.byName[name]
	if turn == nil {
		turn = &lockTurn{name: name, taken: make(chan struct{}, 1)}
		t.byName[name] = turn
	}
	turn.users++
	return turn
}

func (t *lockTurns) leave(turn *lockTurn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	turn.users--
	if turn.users == 0 {
		delete(t.byName, turn.name)
	}
}

// take waits for the turn.  If the wait is limited, it returns [ErrLocked] at until.
func (t *lockTurn) take(ctx context.Context, isLimited bool, until time.Time) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}
	select {
	case t.taken <- struct{}{}:
		return nil
	default:
	}
	var expired <-chan time.Time
	if isLimited {
		expired = time.After(time.Until(until))
	}
	select {
	case t.taken <- struct{}{}:
		return nil
	case <-expired:
		return ErrLocked
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// pass gives the turn to the next call, which has to wait for release.
func (t *lockTurn) pass(release *lockRelease) {
	t.previous = release
	<-t.taken
}

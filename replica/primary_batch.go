package replica

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"time"
)

// unbatchedFor is how long batching stays off after a call has left an unsavable state.
const unbatchedFor = time.Minute

// unsavableError is a failure of the object's Snapshot, as opposed to one of the log.
type unsavableError struct{ error }

func (e unsavableError) Unwrap() error { return e.error }

// runQueue runs a batch of the calls in the queue.
func (p *primary) runQueue(ctx context.Context) {
	if p.queue.isEmpty() {
		return
	}
	defer p.queue.signal() // calls may be left for another batch
	err := p.takeOver(ctx)
	if err == nil && p.state.isAtomic {
		if err = p.state.prepareUndo(); err != nil {
			err = p.giveUp(err)
		}
	}
	if err != nil {
		for c := p.queue.next(); c != nil; c = p.queue.next() {
			c.turnAway(unlessStopping(ctx, err))
		}
		return
	}
	var batch []*pending
	began := time.Now()
	err = p.runAndSave(ctx, func() *pending {
		isComplete := time.Since(began) >= batchTime || began.Before(p.unbatchedUntil) || p.state.spoiled != nil
		if len(batch) > 0 && isComplete {
			return nil
		}
		c := p.queue.next()
		if c != nil {
			batch = append(batch, c)
		}
		return c
	})
	_, unsavable := errors.AsType[unsavableError](err)
	if unsavable {
		p.unbatchedUntil = time.Now().Add(unbatchedFor)
	}
	for _, c := range batch {
		if unsavable && len(batch) > 1 {
			err = p.runAlone(ctx, c)
		}
		c.finish(c.outcome, unlessStopping(ctx, err))
	}
}

// runAlone runs a call of a batch that was rolled back, so that only the culprit fails.
func (p *primary) runAlone(ctx context.Context, c *pending) error {
	if err := p.takeOver(ctx); err != nil {
		return err
	}
	return p.runAndSave(ctx, func() (next *pending) {
		next, c = c, nil
		return next
	})
}

// runAndSave runs calls until next returns nil, and sets their outcomes.  Then it saves the state,
// unless saveEvery is set.
func (p *primary) runAndSave(ctx context.Context, next func() *pending) error {
	var seed [16]byte
	rand.Read(seed[:])
	p.state.tick(time.Now().UnixNano())
	i, c := 0, next()
	despiteGoexit(func() {
		for ; c != nil; i, c = i+1, next() {
			c.outcome, c.took = p.state.run(&c.call, seedOf(seed, i))
			p.dirty = true
			if p.saveEvery > 0 && !p.state.isAtomic { // An atomic call leaves no unsavable state.
				p.unsaved = append(p.unsaved, acknowledged{&c.call, seedOf(seed, i)})
			}
		}
	})
	if p.state.spoiled != nil { // The calls so far are saved, so that the successor does not run them again.
		defer p.giveUp(p.state.spoiled)
		return p.save(ctx)
	}
	if p.saveEvery > 0 {
		return nil
	}
	return p.save(ctx)
}

// acknowledged is a call that was answered before its change was saved.
type acknowledged struct {
	*call
	seed [32]byte
}

// rerunSavable runs the unsaved calls again, except those that leave an unsavable state, and returns
// the state after them.
func (p *primary) rerunSavable() (good []byte, err error) {
	if good, err = p.savedState(); err != nil {
		return nil, err
	}
	err = p.state.restore(good)
	for i := 0; i < len(p.unsaved) && err == nil; i++ {
		c := p.unsaved[i]
		despiteGoexit(func() { p.state.run(c.call, c.seed) })
		if _, all, unsavable := p.state.snapshot(); unsavable == nil {
			good = all
		} else {
			p.logger.Error("an acknowledged call is rolled back", slog.String("method", c.method), slog.Any("error", unsavable))
			err = p.state.restore(good)
		}
	}
	return good, err
}

// unlessStopping replaces the error of a replica that stops, so that the caller retries at another.
func unlessStopping(ctx context.Context, err error) error {
	if err != nil && ctx.Err() == context.Canceled {
		return errStopping
	}
	return err
}

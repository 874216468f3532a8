package failover

import (
	"context"
	"log/slog"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
)

// A member may hang: its process is stopped, its machine swaps, a firewall drops its packets.
// Connections stay open then, and calls end when their callers give up.  A single call cannot tell
// that from a method that is slow, nor a deadline of 50 ms from impatience.  So a member that
// answered nothing while calls waited for it is suspected: others are preferred from then on, and a
// PING asks whether it lives.  If the PING is answered, which takes no longer than a round trip,
// the member is back as if nothing had been; if not, it is ejected.
const (
	// suspectAfter is how long a member has to be silent, when a call ends without an answer, to be
	// suspected: where methods are slower than callers are patient, it bounds the PINGs to ten a
	// second.
	suspectAfter = 100 * time.Millisecond
	// silentAtMost is the same while calls are under way, and for calls that have no answer, unless
	// half of [Options].SilenceTimeout is less.
	silentAtMost = 200 * time.Millisecond
	// muteAfter is for how long calls may wait in vain at a member that answers PINGs: its object
	// may be locked for good.  By default no call lasts longer, so a method that is merely slow
	// would have answered one.
	stuckAfter = 10 * time.Second
	// untilPinged is the value of replica.ejected while the replica is only suspected.  Calls by
	// key stay with it: their state is there.
	untilPinged = 1
)

// silence is what is known of the answers of a replica, whose mu guards it.
type liveness struct {
	answered   int64         // when a call was answered last: all that costs time on the way of a call that goes well
	pinged     int64         // when a PING was answered last
	watched    int64         // since when calls are under way and none was answered, as far as watch can tell
	unanswered time.Duration // for how long calls have waited in vain since the last one that was answered
	counted    int64         // until when vain is counted
}

// heard is when anything was answered last.
func (s *liveness) heard() int64 { return max(s.answered, s.pinged) }

// wait counts a call that waited from start until now, with others perhaps.
func (s *liveness) wait(start, now int64) {
	if s.answered >= s.counted {
		s.unanswered, s.counted = 0, s.answered
	}
	s.unanswered += time.Duration(max(now-max(start, s.counted), 0))
	s.counted = max(now, s.counted)
}

// suspectLocked leaves the replica out until a PING is answered.  The caller has to see to the
// PING.
func (r *replica) suspectLocked() {
	if r.ejected.Load() == 0 {
		r.ejected.Store(untilPinged)
	}
}

// suspect has others preferred to r until it answers a PING.
func (p *Proxy) suspect(r *replica) {
	r.mu.Lock()
	r.suspectLocked()
	r.mu.Unlock()
	p.probe(r)
}

// guard ends a call whose connection carries no other, and no PING therefore, when r falls silent:
// it asks over the proxy's own connection, unless r was heard otherwise.
func (p *Proxy) guard(ctx context.Context, r *replica) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	pause := p.opts.SilenceTimeout / 2
	var look func()
	look = func() {
		if ctx.Err() != nil {
			return
		}
		r.mu.Lock()
		heard := r.heard()
		r.mu.Unlock()
		if p.now()-heard >= int64(pause) {
			ask, done := context.WithTimeout(ctx, pause)
			err := r.endpoint.Ping(ask)
			done()
			if err != nil {
				cancel(core.ErrSilent)
				return
			}
			r.readmit(p.now())
		}
		time.AfterFunc(pause, look)
	}
	timer := time.AfterFunc(pause, look)
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}

// overdue records a call from start on that ended without an answer.
func (r *replica) overdue(start, now int64) (suspected, stuck bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.slowLocked(now, now-start)
	r.wait(start, now)
	if r.unanswered >= stuckAfter {
		return false, true
	}
	if now-r.heard() < int64(suspectAfter) {
		return false, false
	}
	r.suspectLocked()
	return true, false
}

// post records a call without an answer that was written.  Where there are no others, a PING is all
// that is ever heard of the replica.
func (r *replica) post(start, now, silentAfter int64) (suspected, back bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case now-r.heard() >= silentAfter:
		r.suspectLocked()
		return true, false
	case r.ejected.Load() == 0 && r.fails > 0:
		r.fails = 0
		return false, true
	}
	return false, false
}

// isSilent suspects the replica if it has had calls under way for silentAfter and answered none.
func (r *replica) isSilent(now, silentAfter int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.inflight.Load() == 0 || r.heard() > r.watched || r.ejected.Load() != 0 {
		r.watched = now
		return false
	}
	if now-r.watched < silentAfter {
		return false
	}
	r.suspectLocked()
	return true
}

// silentAfter is for how long a member has to be silent to be suspected while calls are under way,
// and for calls that have no answer.
func (o *Options) silentAfter() int64 { return int64(min(o.SilenceTimeout/2, silentAtMost)) }

// watch looks for members that are silent, so that new calls do not join those that wait there.
func (p *Proxy) watch(now int64) {
	last := p.watched.Load()
	if now-last < p.opts.silentAfter()/2 || !p.watched.CompareAndSwap(last, now) {
		return
	}
	v := p.view.Load()
	if v == nil {
		return
	}
	for _, c := range v.candidates {
		if c.isSilent(now, p.opts.silentAfter()) {
			p.probe(c.replica)
		}
	}
}

// overdue is told of a call that r did not answer in time.
func (p *Proxy) overdue(ctx context.Context, r *replica, start int64, err error) {
	switch suspected, stuck := r.overdue(start, p.now()); {
	case stuck:
		p.failed(ctx, r, err)
	case suspected:
		p.probe(r)
	}
}

// posted is told of a call without an answer that was written to r.
func (p *Proxy) posted(ctx context.Context, r *replica, start int64) {
	switch suspected, back := r.post(start, p.now(), p.opts.silentAfter()); {
	case suspected:
		p.probe(r)
	case back:
		p.returned(ctx, r)
	}
}

func (p *Proxy) returned(ctx context.Context, r *replica) {
	p.observe(EventReturned)
	p.opts.Logger.LogAttrs(ctx, slog.LevelInfo, "member is back", slog.String("group", p.group), slog.String("member", r.uri.String()))
}

// probe finds out in the background whether an ejected replica is back, so that no call has to wait
// for it.
func (p *Proxy) probe(r *replica) {
	if !r.probing.CompareAndSwap(false, true) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	started := p.backgroundLocked(p.opts.ConnectTimeout, func(ctx context.Context) {
		defer r.probing.Store(false)
		err := r.endpoint.Ping(ctx)
		switch {
		case err == nil:
			r.readmit(p.now())
		case p.life.Err() == nil:
			p.failed(ctx, r, err)
		}
	})
	if !started {
		r.probing.Store(false)
	}
}

// succeeded records a call that was answered.
func (p *Proxy) succeeded(ctx context.Context, r *replica, start int64) {
	now := p.now()
	if r.succeed(now, now-start) {
		p.returned(ctx, r)
	}
}

// failed records that r did not answer, or would not let the proxy in.
func (p *Proxy) failed(ctx context.Context, r *replica, err error) {
	if r.fail(p.now()) {
		p.observe(EventEjected)
		p.opts.Logger.LogAttrs(ctx, slog.LevelWarn, "member ejected",
			slog.String("group", p.group), slog.String("member", r.uri.String()), slog.Any("error", err))
	}
}

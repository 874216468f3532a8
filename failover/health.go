package failover

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/sockerr"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/admission"
)

// This file detects members that hang: the process is stopped, the machine swaps, or a firewall
// drops its packets.  Connections stay open then, and calls end only at their deadlines.  A single
// call cannot tell that from a slow method or a short deadline.  So a member that has answered
// nothing while calls waited for it becomes a suspect: the proxy prefers other members, and sends
// it a PING as a health check.  If it answers, which takes one round trip, it is healthy again;
// otherwise it is ejected.
const (
	// suspectAfter is how long a member must have been silent for a timed-out call to make it a
	// suspect.  It limits the PINGs to ten a second when methods are slower than their callers'
	// deadlines.
	suspectAfter = 100 * time.Millisecond
	// silentAtMost replaces suspectAfter while calls are still in flight, and for oneway calls.
	// Half of [Options].SilenceTimeout applies if that is less.
	silentAtMost = 200 * time.Millisecond
	// stuckAfter is how long calls may go unanswered before a member is ejected although it answers
	// PINGs: its object may be deadlocked.  It equals the default CallTimeout, so a method that is
	// merely slow would have answered some call.
	stuckAfter = 10 * time.Second
	// untilPinged is the value of replica.ejected while the replica is only a suspect.  Calls by
	// key stay with it, because their state is there.
	untilPinged = 1
)

// liveness records when a replica last answered.  The replica's mu guards it.
type liveness struct {
	answered   int64         // time of the last reply; the only field that a successful call updates
	pinged     int64         // time of the last answered PING
	watched    int64         // start of the period in which watch has seen calls in flight and no reply
	unanswered time.Duration // time that calls have waited since the last reply
	counted    int64         // end of the period that unanswered covers
}

// heard returns the time of the last reply to a call or a PING.
func (s *liveness) heard() int64 { return max(s.answered, s.pinged) }

// heardSince reports whether the replica has answered a call or a PING after that time.
func (r *replica) heardSince(t int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.heard() > t
}

// wasAliveSince is like heardSince, but a handshake counts too.
func (r *replica) wasAliveSince(t int64) bool { return r.connected.Load() > t || r.heardSince(t) }

// wait counts a call that waited from start until now.  Overlapping waits count once.
func (s *liveness) wait(start, now int64) {
	if s.answered >= s.counted {
		s.unanswered, s.counted = 0, s.answered
	}
	s.unanswered += time.Duration(max(now-max(start, s.counted), 0))
	s.counted = max(now, s.counted)
}

// suspectLocked makes the replica a suspect until it answers a PING, which the caller must send.
// It stays in service until graceEnds.
func (r *replica) suspectLocked(graceEnds int64) {
	switch r.ejected.Load() {
	case 0:
		r.graceEnds.Store(graceEnds)
		r.ejected.Store(untilPinged)
	case untilPinged:
		r.graceEnds.Store(min(graceEnds, r.graceEnds.Load()))
	}
}

// suspect makes r a suspect, and probes it.
func (p *Proxy) suspect(r *replica) {
	r.mu.Lock()
	r.suspectLocked(0)
	r.mu.Unlock()
	p.probe(r)
}

// passesHealthCheck reports whether a member whose PING ended with err can take calls.  An
// overloaded member passes.  So does a member that denies access to a router, because the router's
// PING lacks its clients' credentials.
func (p *Proxy) passesHealthCheck(err error) bool {
	return err == nil || errors.Is(err, admission.ErrOverloaded) || (p.routes && errors.Is(err, core.ErrNotAdmitted))
}

// isSilence reports whether err means that nothing came back from the member.
func isSilence(err error) bool {
	if sockerr.IsTimeout(err) {
		return true
	}
	return errors.Is(err, python.TimeoutError) || errors.Is(err, core.ErrSilent) ||
		sockerr.IsUnreachable(err)
}

// overdue records a call that began at start and timed out.
func (r *replica) overdue(start, now int64) (isSuspect, stuck bool) {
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
	r.suspectLocked(0)
	return true, false
}

// post records a oneway call that was written.  If all calls are oneway, only a PING can show that
// the replica is alive.
func (r *replica) post(now, silentAfter, grace int64) (isSuspect, back bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case now-r.heard() >= silentAfter:
		// Without a pause in the calls, the PING begins early enough to end within the usual silence.
		followsPause := now-r.heard() >= 2*silentAfter
		if followsPause && r.ejected.Load() == 0 {
			r.holdEnds.Store(now + grace)
		}
		r.suspectLocked(now + grace)
		return true, false
	case r.ejected.Load() == 0 && r.fails > 0:
		r.fails = 0
		return false, true
	}
	return false, false
}

// isSilent makes the replica a suspect if it has had calls in flight for silentAfter and answered
// none.
func (r *replica) isSilent(now, silentAfter, grace int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.inflight.Load() == 0 || r.heard() > r.watched || r.ejected.Load() != 0 {
		r.watched = now
		return false
	}
	if now-r.watched < silentAfter {
		return false
	}
	r.suspectLocked(now + grace)
	return true
}

// silentAfter returns how long a member may be silent, with calls in flight or after oneway calls,
// before it becomes a suspect.
func (o *Options) silentAfter() int64 { return int64(min(o.SilenceTimeout/2, silentAtMost)) }

// pingGrace returns after how much silence r gets a PING, and for how long it then stays in service.
//
// Slow and oneway calls make a healthy member silent too.  That must not move calls out of a zone, or
// from the choice of a Picker.  So such a proxy pings earlier, and gives the answer time to arrive,
// more of it if the member is distant.  To the other proxies, one member is as good as the next.
func (p *Proxy) pingGrace(r *replica) (silentAfter, grace int64) {
	silentAfter = p.opts.silentAfter()
	prefersMembers := p.opts.Zone != "" || p.opts.Pick != nil
	if !prefersMembers || p.callsNodes() {
		return silentAfter, 0
	}
	return silentAfter / 2, max(silentAfter/2, 2*r.handshake.Load())
}

// watch checks for silent members, so that new calls do not pile up behind those that wait there.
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
		silentAfter, grace := p.pingGrace(c.replica)
		if c.isSilent(now, silentAfter, grace) {
			p.probe(c.replica)
		}
	}
}

// overdue records a call that r did not answer in time, and probes or ejects r if necessary.
func (p *Proxy) overdue(ctx context.Context, r *replica, start int64, err error) {
	isSuspect, stuck := r.overdue(start, p.now())
	switch {
	case stuck:
		p.eject(ctx, r, err, true)
	case isSuspect:
		p.probe(r)
	}
}

// posted records a oneway call that was written to r.
func (p *Proxy) posted(ctx context.Context, r *replica) {
	silentAfter, grace := p.pingGrace(r)
	isSuspect, back := r.post(p.now(), silentAfter, grace)
	switch {
	case isSuspect:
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
		case p.passesHealthCheck(err):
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
func (p *Proxy) succeeded(ctx context.Context, r *replica, start int64, raised bool) {
	now := p.now()
	if r.succeed(now, now-start, raised) {
		p.returned(ctx, r)
	}
}

// failed ejects r, which did not answer, or has refused a call or a connection.
func (p *Proxy) failed(ctx context.Context, r *replica, err error) {
	p.eject(ctx, r, err, isTooBusy(err))
}

func (p *Proxy) eject(ctx context.Context, r *replica, err error, isOnlySlow bool) {
	if r.fail(p.now(), isOnlySlow) {
		p.observe(EventEjected)
		p.opts.Logger.LogAttrs(ctx, slog.LevelWarn, "member ejected",
			slog.String("group", p.group), slog.String("member", r.uri.String()), slog.Any("error", err))
	}
}

package failover

import (
	"context"
	"errors"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/evidence"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/tcpdial"
)

// keepalive watches one forwarded call.  The call's connection is not multiplexed, and so cannot carry
// a PING.
type keepalive struct {
	group  *routed
	member *replica
	proxy  *core.Proxy       // carries the call
	dials  *tcpdial.Recorder // the dialer of proxy

	// Checks do not overlap, so these need no lock.
	excused int64     // when the call began, or its member last had an excuse for its silence
	noticed time.Time // when the member was last seen to send drain notices
}

// holdPinger keeps the connection for keepalives while the session is at its member.  Under TLS it opens that
// connection at once: a server that fills up later may be unable to answer a handshake, and would seem dead.
func (s *session) holdPinger() {
	if !s.visitor.AnswersPing() {
		return
	}
	opts := &s.group.opts
	s.pinger = s.group.pingers.acquire(s.member.uri, s.dials.Address(), opts.Proxy)
	source := opts.Proxy.TLSSource
	usesTLS := opts.Proxy.TLS != nil || (source != nil && source() != nil)
	if usesTLS {
		s.pinger.open(opts.SilenceTimeout)
	}
}

// guard returns a context for the session's next call.  It is canceled if the member falls silent.
//
// A oneway call that blocks gets more time, because the earlier ones would be lost with the
// connection.
func (s *session) guard(ctx context.Context, oneway bool) (_ context.Context, stop func()) {
	k := keepalive{group: s.group, member: s.member, proxy: s.proxy, dials: s.dials, excused: s.group.now()}
	pause := k.pause()
	first := pause
	if oneway {
		first += stuckAfter
		k.excused += int64(stuckAfter)
	}

	ctx, cancel := context.WithCancelCause(ctx)
	var check func()
	check = func() {
		switch {
		case ctx.Err() != nil:
		case k.isSilent(ctx):
			cancel(core.ErrSilent)
		default:
			time.AfterFunc(pause, check)
		}
	}
	timer := time.AfterFunc(first, check)
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}

// pause is the time between two checks, and the timeout of a PING.
func (k *keepalive) pause() time.Duration { return k.group.opts.SilenceTimeout / 2 }

// isSilent pings the member unless it has answered recently, and reports whether to give up the call.
func (k *keepalive) isSilent(ctx context.Context) bool {
	g := k.group
	if k.member.heardSince(g.now() - int64(k.pause())) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, k.pause())
	defer cancel()
	pinger := g.pingers.acquire(k.member.uri, k.dials.Address(), g.opts.Proxy)
	defer pinger.release()
	err := pinger.proxy.Ping(ctx)
	// Under TLS, a proxy's error page looks like a server that does not admit this client.
	isForeignAnswer := errors.Is(err, core.ErrNotAdmitted) && evidence.Of(err) == evidence.None
	if g.passesHealthCheck(err) && !isForeignAnswer {
		k.member.readmit(g.now())
		return false
	}

	// Behind a proxy, only its notices tell a draining member from a lost one.
	if k.proxy.IsDraining() {
		k.noticed = time.Now()
	}
	isDraining := time.Since(k.noticed) < evidence.DrainTimeout
	// A closed port is an excuse too, because a stock server stops without notices.
	if isDraining || evidence.Of(err) != evidence.None {
		k.excused = max(k.excused, g.now())
		return false
	}
	if isSilence(err) {
		return true // The PING has waited for the rest of the timeout, or the host is gone.
	}
	since := g.now() - int64(g.opts.SilenceTimeout)
	return k.excused <= since && !k.member.heardSince(since)
}

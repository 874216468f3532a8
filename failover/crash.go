package failover

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/sockerr"
)

// A request may be what ends its server, for instance by using up the memory.  Retries would carry it
// to one member after the other, so [Options].MaxCrashes can limit their number.

// knownAliveFor is how long after an answer a member cannot have died unnoticed.  A dead process
// closes its connections, and a machine does not restart that quickly.
const knownAliveFor = time.Second

var errCrashes = errors.New("the request may have ended its servers")

// crash is a member that has dropped the connection while it had the request.
type crash struct {
	member   *replica
	probed   chan struct{} // closed when survived is final
	survived atomic.Bool   // the member has answered right afterwards, so only the connection has ended
}

// probeCrash finds out in the background whether r is still there.  It begins at once, because a
// supervisor may soon restart r.
func (p *Proxy) probeCrash(r *replica) *crash {
	c := &crash{member: r, probed: make(chan struct{})}
	p.mu.Lock()
	defer p.mu.Unlock()
	started := p.backgroundLocked(p.opts.ConnectTimeout, func(ctx context.Context) {
		defer close(c.probed)
		c.survived.Store(p.passesHealthCheck(r.endpoint.Ping(ctx)))
	})
	if !started {
		close(c.probed)
	}
	return c
}

// mayHaveCrashed reports whether err shows that r was alive when a request was sent, and then dropped
// the connection without notice.
func (r *replica) mayHaveCrashed(sent int64, err error) bool {
	if !isDisconnect(err) || errors.Is(err, errcode.ErrNoCrash) || r.stopping.Load() {
		return false
	}
	// An orderly end means that the process has read the request, since unread bytes cause a reset.
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return true
	}
	isReset := sockerr.IsReset(err) || sockerr.IsBrokenPipe(err) || sockerr.IsAborted(err)
	return isReset && r.wasAliveSince(sent-int64(knownAliveFor))
}

// mayRiskMember reports whether a request that has ended that many members may go to another.
func (o *Options) mayRiskMember(crashes int) bool { return o.MaxCrashes <= 0 || crashes < o.MaxCrashes }

// warnOfCrashes points to [Options].MaxCrashes, after a call has lost several connections.  It does so
// once, because a rolling restart can do that to many calls.
func (c *call) warnOfCrashes(ctx context.Context) {
	p := c.p
	if p.opts.MaxCrashes != 0 || errors.Is(c.last, errcode.ErrNoCrash) {
		return
	}
	p.crashWarning.Do(func() {
		p.opts.Logger.LogAttrs(ctx, slog.LevelWarn, "a call keeps losing its connection",
			slog.String("group", p.group), slog.String("method", c.req.name),
			slog.String("hint", "if its request crashes the servers, set MaxCrashes, or --max-crashes of the node or gateway"))
	})
}

// crashError returns why the call must be given up, or nil if it may go on.
func (c *call) crashError(ctx context.Context) error {
	if c.ended(ctx) != nil && c.hasSilencedTooMany(c.p, nil) {
		return c.blameRequest(ctx, c.unknown)
	}
	if c.p.opts.mayRiskMember(c.countCrashes()) {
		return nil
	}
	for _, crash := range c.crashes {
		select {
		case <-crash.probed:
		case <-ctx.Done():
		case <-time.After(c.bound(c.p.opts.ConnectTimeout)):
		}
	}
	if c.p.opts.mayRiskMember(c.countCrashes()) {
		return nil
	}
	var ended []*replica
	for _, crash := range c.crashes {
		ended = append(ended, crash.member)
	}
	return c.blameRequest(ctx, ended)
}

func (c *call) blameRequest(ctx context.Context, ended []*replica) error {
	members := make([]string, len(ended))
	for i, r := range ended {
		members[i] = address(r.uri)
	}
	return fmt.Errorf("%w (%s), so no other member gets it (MaxCrashes is %d): %w",
		errCrashes, strings.Join(members, ", "), c.p.opts.MaxCrashes, join(c.ended(ctx), c.last))
}

// countCrashes forgets the members that have survived, and counts the others.
func (e *effects) countCrashes() int {
	e.crashes = slices.DeleteFunc(e.crashes, func(c *crash) bool { return c.survived.Load() })
	return len(e.crashes)
}

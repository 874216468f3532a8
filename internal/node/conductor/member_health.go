package conductor

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/evidence"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/sockerr"
)

// drainNoticeLifetime is how long a drain notice shows that its server is running.  A server sends five
// in that time.
const drainNoticeLifetime = time.Second

// health is what a health check has found out about a member that owes a reply.
type health int

const (
	silent      health = iota // Nothing has come from it, as while a call holds the GIL.
	unreachable               // Not even its host answers.
	portClosed                // It may be draining without notices, or be frozen behind a firewall.
	responsive                // It has answered, or is within its drain timeout.
	unchecked                 // This node could not try.
)

// checkHealth tells a slow call from a hung member: a live server accepts another connection.  The
// error is the one of that connection.
//
// A draining server accepts none, and behind a proxy that looks like any other failure.  Its notices
// show that it is alive.  They pause while a call holds the GIL, so the last one counts for the drain
// timeout, unless the host has gone.
func (l *memberConn) checkHealth(ctx context.Context) (health, error) {
	err := l.connectAgain(ctx)
	sinceNotice := time.Since(l.conn.LastDrainNotice())
	shown := evidence.Of(err)
	switch {
	case shown == evidence.Answered, shown == evidence.Untrusted, sinceNotice < drainNoticeLifetime:
		return responsive, err
	case shown == evidence.NotTried, shown == evidence.Unresolved: // Only an application's own dialer asks DNS here.
		return unchecked, err
	case isHostUnreachable(err):
		return unreachable, err
	case sinceNotice < evidence.DrainTimeout:
		return responsive, err
	case shown == evidence.PortClosed:
		return portClosed, err
	}
	return silent, err
}

func isHostUnreachable(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	hasDialTimedOut := ok && op.Op == "dial" && sockerr.IsTimeout(op)
	return hasDialTimedOut || sockerr.IsUnreachable(err)
}

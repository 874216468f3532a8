package nameserver

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

const (
	changeLogWindow  = time.Second
	changeLogLines   = 10  // lines per client and window; further changes share a summary line
	changeLogClients = 100 // clients with a limit of their own; all others share one
)

// changeLogger logs who changed what, at level info.  It is rate-limited per client, so that a
// batch or loop cannot flood the log: further changes get one summary line per changeLogWindow.
type changeLogger struct {
	log *slog.Logger

	mu     sync.Mutex // guards what follows
	bursts map[string]*burst
}

// burst counts the changes of one client within a changeLogWindow.
type burst struct {
	lines   int
	counted map[string]int // suppressed changes, by action
	last    []slog.Attr    // attributes of the last suppressed change
	timer   *time.Timer
}

func newChangeLogger(log *slog.Logger) *changeLogger {
	return &changeLogger{log: log, bursts: map[string]*burst{}}
}

// record logs a change that the caller of ctx made.
func (l *changeLogger) record(ctx context.Context, action string, attrs ...slog.Attr) {
	if !l.log.Enabled(ctx, slog.LevelInfo) {
		return
	}
	who, host := caller(ctx)
	attrs = slices.Concat([]slog.Attr{slog.String("action", action)}, attrs, who)
	if l.count(ctx, host, action, attrs) {
		l.log.LogAttrs(ctx, slog.LevelInfo, "change", attrs...)
	}
}

// count counts a change against a client's rate limit, and reports whether it gets a line of its own.
func (l *changeLogger) count(ctx context.Context, client, action string, attrs []slog.Attr) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := l.bursts[client]
	if b == nil && len(l.bursts) >= changeLogClients {
		client = "others"
		b = l.bursts[client]
	}
	if b == nil {
		b = &burst{counted: map[string]int{}}
		b.timer = time.AfterFunc(changeLogWindow, func() { l.end(client) })
		l.bursts[client] = b
	}
	if b.lines < changeLogLines {
		b.lines++
		return true
	}
	b.counted[action]++
	b.last = attrs
	if info := core.CallInfoFrom(ctx); info != nil { // the summary is logged later, without the call's context
		b.last = append(b.last, slog.String("call_id", hex.EncodeToString(info.CorrelationID[:])))
	}
	return false
}

// end closes a client's window.  While the client keeps exceeding the limit, it gets only
// summaries.
func (l *changeLogger) end(client string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := l.bursts[client]
	if b == nil {
		return
	}
	if len(b.counted) == 0 {
		delete(l.bursts, client)
		return
	}
	l.sum(b)
	b.counted = map[string]int{}
	b.timer.Reset(changeLogWindow)
}

// sum logs the summary of the suppressed changes.
func (l *changeLogger) sum(b *burst) {
	total := 0
	counts := make([]any, 0, len(b.counted))
	for action, n := range b.counted {
		total += n
		counts = append(counts, slog.Int(action, n))
	}
	attrs := []slog.Attr{slog.Int("count", total), slog.Group("actions", counts...), {Key: "last", Value: slog.GroupValue(b.last...)}}
	l.log.LogAttrs(context.Background(), slog.LevelInfo, "more changes", attrs...)
}

// flush logs all pending summaries.
func (l *changeLogger) flush() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for client, b := range l.bursts {
		b.timer.Stop()
		if len(b.counted) > 0 {
			l.sum(b)
		}
		delete(l.bursts, client)
	}
}

// caller returns log attributes that identify the caller, and its host.  The rate limit is per
// host, because each connection has its own port.  [core.NewLogHandler] adds the call's id.
func caller(ctx context.Context) (attrs []slog.Attr, host string) {
	info := core.CallInfoFrom(ctx)
	if info == nil {
		return nil, ""
	}
	if info.Peer != nil {
		attrs = append(attrs, slog.String("client", info.Peer.String()))
		host, _, _ = net.SplitHostPort(info.Peer.String())
		if host == "" {
			host = info.Peer.String()
		}
	}
	if info.Principal != "" {
		attrs = append(attrs, slog.String("principal", info.Principal))
	}
	if c := info.PeerCertificate(); c != nil {
		attrs = append(attrs, slog.String("certificate", cmp.Or(c.Subject.CommonName, strings.Join(c.DNSNames, ","), c.Subject.String())))
	}
	return attrs, host
}

// Flush logs the pending summaries of rate-limited changes.  Call it at shutdown.
func (s *Server) Flush() { s.changeLog.flush() }

// changed logs the effect of a command.  A command without effect is logged at level debug.
func (s *Server) changed(ctx context.Context, c *fsm.Command, r *fsm.Result) {
	if !s.log.Enabled(ctx, slog.LevelInfo) {
		return
	}
	if c.Kind == fsm.KindTransact && r.Code == fsm.OK {
		for i := range c.Steps {
			s.changed(ctx, &c.Steps[i], &fsm.Result{Revision: r.Revision, Count: 1})
		}
		return
	}
	var action string
	var attrs []slog.Attr
	counts := false // Result.Count tells whether anything changed
	switch c.Kind {
	case fsm.KindRegister:
		action, attrs = "register", []slog.Attr{slog.String("name", c.Name), slog.String("uri", c.URI)}
	case fsm.KindRegisterAll: // log only the names before the first refused one
		names := make([]string, r.Count)
		for i := range names {
			names[i] = c.Registrations[i].Name
		}
		action, attrs, counts = "register", []slog.Attr{slog.String("name", summary(names))}, true
	case fsm.KindSetTags:
		action, attrs = "set_metadata", []slog.Attr{slog.String("name", c.Name), slog.String("tags", summary(c.Tags))}
	case fsm.KindRemove:
		action, attrs, counts = "remove", []slog.Attr{slog.String("name", summary(c.Names))}, true
	case fsm.KindRemovePrefix:
		action, attrs, counts = "remove", []slog.Attr{slog.String("prefix", c.Name)}, true
	case fsm.KindRemoveMatching:
		action, attrs, counts = "remove", []slog.Attr{slog.String("regex", c.Name)}, true
	case fsm.KindJoin, fsm.KindJoinPrimary:
		action, attrs = "join", []slog.Attr{slog.String("group", c.Name), slog.String("member", c.Member.ID), slog.String("uri", c.Member.URI)}
	case fsm.KindLeave:
		action, attrs, counts = "leave", []slog.Attr{slog.String("group", c.Name), slog.String("member", c.Member.ID)}, true
	case fsm.KindDrainMember, fsm.KindResumeMember:
		action, attrs = "set_drained", []slog.Attr{slog.String("group", c.Name), slog.String("member", c.Member.ID), slog.Bool("drained", c.Kind == fsm.KindDrainMember)}
	case fsm.KindHealth: // a member reports its own readiness
		v := c.Verdicts[0]
		action, attrs, counts = "report", []slog.Attr{slog.String("group", v.Group), slog.String("member", v.Member), slog.Bool("ready", v.Health == fsm.Alive)}, true
	case fsm.KindReport:
		action, attrs, counts = "report", []slog.Attr{slog.String("group", c.Name), slog.String("member", c.Member.ID), slog.Bool("ready", c.Member.Problem == "")}, true
	case fsm.KindGrantLease:
		action, attrs = "grant", []slog.Attr{slog.String("lease", c.Lease.ID), slog.Duration("ttl", c.Lease.TTL)}
	case fsm.KindEndLeases:
		action, attrs, counts = "revoke", []slog.Attr{slog.String("lease", summary(c.Names))}, true
	case fsm.KindLock, fsm.KindClaimLock:
		action, attrs = "lock", []slog.Attr{slog.String("name", c.Name), slog.String("lease", c.Lease.ID)}
	case fsm.KindUnlock, fsm.KindUnclaimLock:
		action, attrs, counts = "unlock", []slog.Attr{slog.String("name", c.Name), slog.String("lease", c.Lease.ID)}, true
	case fsm.KindTransact:
		action = "transact"
	case fsm.KindPutDocument:
		action, attrs = "set rules", []slog.Attr{slog.Int("bytes", len(c.Settings))}
	case fsm.KindLeaveDead:
		action, counts = "leave_dead", true
		if len(c.Verdicts) > 0 {
			attrs = []slog.Attr{slog.String("group", c.Verdicts[0].Group)}
		}
	}
	if counts {
		attrs = append(attrs, slog.Int("count", r.Count))
	}
	attrs = append(attrs, slog.Uint64("revision", r.Revision))
	hadNoEffect := (counts && r.Count == 0) || (!counts && r.Code != fsm.OK)
	if hadNoEffect {
		s.log.LogAttrs(ctx, slog.LevelDebug, "no change", append(attrs, slog.String("action", action), slog.Int("code", int(r.Code)))...)
		return
	}
	s.changeLog.record(ctx, action, attrs...)
}

// summary returns the first of several texts, and how many more there are.
func summary(texts []string) string {
	const shown = 5
	if len(texts) <= shown {
		return strings.Join(texts, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(texts[:shown], ", "), len(texts)-shown)
}

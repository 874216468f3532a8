package raftext

import (
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// raftLogger adapts a slog.Logger for raft, for operators who do not know raft.
//
// It lowers the levels: raft's errors are mostly a node that is down for a moment, and its warnings
// the normal course of an election.  Messages in [wordings] are reworded.
type raftLogger struct {
	l        *slog.Logger
	stopping func() bool // while it returns true, raft logs at debug level; may be nil
	said     *Warnings   // rate limit: raft reports a down node many times a second
	name     string
	args     []any
}

var _ hclog.Logger = (*raftLogger)(nil)

// NewLogger adapts l for raft.  While stopping returns true, all messages are logged at debug level.
// stopping may be nil.
func NewLogger(l *slog.Logger, stopping func() bool) hclog.Logger {
	return &raftLogger{l: l, stopping: stopping, said: &Warnings{}, name: "raft"}
}

func raftLevel(level hclog.Level) slog.Level {
	if level == hclog.Error {
		return slog.LevelWarn
	}
	return slog.LevelDebug
}

// wording is what an operator reads in place of a message of raft.
type wording struct {
	level slog.Level
	text  string
}

var wordings = map[string]wording{
	startsElection: {slog.LevelInfo, "cluster: no heartbeat from the leader; starting an election"},
	// Raft tries many times a second; see raftLogger.said.
	"failed to appendEntries to": {slog.LevelWarn, "cluster: a node cannot be reached"},

	"failed to heartbeat to":         {slog.LevelDebug, "raft: failed to heartbeat to"},
	"failed to make requestVote RPC": {slog.LevelDebug, "raft: failed to make requestVote RPC"},
	// The other node went away.
	"failed to decode incoming command": {slog.LevelDebug, "raft: failed to decode incoming command"},

	"Election timeout reached, restarting election": {
		slog.LevelInfo, "cluster: election timed out; starting another",
	},
	"failed to contact quorum of nodes, stepping down": {
		slog.LevelWarn, "cluster: quorum lost; stepping down",
	},
}

const startsElection = "heartbeat timeout reached, starting election"

func (r *raftLogger) Log(level hclog.Level, msg string, args ...any) {
	at, text := raftLevel(level), r.name+": "+msg
	if w, ok := wordings[msg]; ok {
		at, text = w.level, w.text
	}
	isStopping := r.stopping != nil && r.stopping()
	if isStopping || (msg == startsElection && !hadLeader(args)) {
		at = slog.LevelDebug
	}
	if at == slog.LevelWarn && !r.said.Due(subject(msg, args)) {
		at = slog.LevelDebug
	}
	ctx := context.Background() // hclog passes no context
	if r.l.Enabled(ctx, at) {
		r.l.Log(ctx, at, text, append(append([]any(nil), r.args...), args...)...)
	}
}

// hadLeader reports whether an election replaces a leader.  If not, it is the first one of a
// cluster, or that of a node that was just started.
func hadLeader(args []any) bool {
	for i := 0; i+1 < len(args); i += 2 {
		if args[i] == "last-leader-id" {
			return fmt.Sprint(args[i+1]) != ""
		}
	}
	return true
}

// subject returns what a message is about: its text and its first value, which names the other node
// if there is one.
func subject(msg string, args []any) string {
	if len(args) < 2 {
		return msg
	}
	return fmt.Sprint(msg, args[1])
}

func (r *raftLogger) Trace(msg string, args ...any) { r.Log(hclog.Trace, msg, args...) }
func (r *raftLogger) Debug(msg string, args ...any) { r.Log(hclog.Debug, msg, args...) }
func (r *raftLogger) Info(msg string, args ...any)  { r.Log(hclog.Info, msg, args...) }
func (r *raftLogger) Warn(msg string, args ...any)  { r.Log(hclog.Warn, msg, args...) }
func (r *raftLogger) Error(msg string, args ...any) { r.Log(hclog.Error, msg, args...) }

func (r *raftLogger) enabled(level hclog.Level) bool {
	return r.l.Enabled(context.Background(), raftLevel(level))
}

func (r *raftLogger) IsTrace() bool        { return r.enabled(hclog.Trace) }
func (r *raftLogger) IsDebug() bool        { return r.enabled(hclog.Debug) }
func (r *raftLogger) IsInfo() bool         { return r.enabled(hclog.Info) }
func (r *raftLogger) IsWarn() bool         { return r.enabled(hclog.Warn) }
func (r *raftLogger) IsError() bool        { return r.enabled(hclog.Error) }
func (r *raftLogger) ImpliedArgs() []any   { return r.args }
func (r *raftLogger) Name() string         { return r.name }
func (r *raftLogger) SetLevel(hclog.Level) {}
func (r *raftLogger) GetLevel() hclog.Level {
	for _, level := range []hclog.Level{hclog.Debug, hclog.Warn, hclog.Error} {
		if r.enabled(level) {
			return level
		}
	}
	return hclog.Off
}

func (r *raftLogger) With(args ...any) hclog.Logger {
	return &raftLogger{r.l, r.stopping, r.said, r.name, append(append([]any(nil), r.args...), args...)}
}

func (r *raftLogger) Named(name string) hclog.Logger {
	return &raftLogger{r.l, r.stopping, r.said, r.name + "." + name, r.args}
}

func (r *raftLogger) ResetNamed(name string) hclog.Logger {
	return &raftLogger{r.l, r.stopping, r.said, name, r.args}
}

func (r *raftLogger) StandardLogger(*hclog.StandardLoggerOptions) *log.Logger {
	return slog.NewLogLogger(r.l.Handler(), slog.LevelDebug)
}

func (r *raftLogger) StandardWriter(o *hclog.StandardLoggerOptions) io.Writer {
	return r.StandardLogger(o).Writer()
}

const (
	warnPause   = time.Minute
	maxWarnings = 100 // distinct keys per warnPause, so that unknown peers cannot fill the log or the memory
)

// Warnings rate-limits log messages to one a minute for each key.  The zero value is ready.
type Warnings struct {
	mu   sync.Mutex
	last map[string]time.Time
}

// Due reports whether a warning with that key is to be logged now, and remembers it if so.
func (w *Warnings) Due(key string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(w.last, func(_ string, at time.Time) bool { return now.Sub(at) >= warnPause })
	if _, logged := w.last[key]; logged || len(w.last) >= maxWarnings {
		return false
	}
	if w.last == nil {
		w.last = map[string]time.Time{}
	}
	w.last[key] = now
	return true
}

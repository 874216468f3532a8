// Package paniclog logs recovered panics at a bounded rate.
package paniclog

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"
)

// The limit is per method, so that a method that always panics does not hide the others.
const (
	window     = time.Minute
	perMethod  = 5  // records in a window
	maxMethods = 20 // methods with records in a window
)

// Log is a rate-limited log.  It is safe for concurrent use.
type Log struct {
	Logger *slog.Logger // nil means [slog.Default]

	mu         sync.Mutex // guards what follows
	began      time.Time  // start of the window
	logged     map[string]int
	suppressed int // panics since the last record
}

// Record logs the panic of a method, or counts it in the attribute "suppressed" of the next record.
func (l *Log) Record(ctx context.Context, method string, attrs ...slog.Attr) {
	l.RecordAs(ctx, "panic in a method", slog.String("method", method), attrs...)
}

// RecordAs is Record for other code than a method.  source names that code, and has its own limit.
func (l *Log) RecordAs(ctx context.Context, message string, source slog.Attr, attrs ...slog.Attr) {
	suppressed, ok := l.admit(source.String())
	if !ok {
		return
	}
	all := []slog.Attr{source}
	if suppressed > 0 {
		all = append(all, slog.Int("suppressed", suppressed))
	}
	cmp.Or(l.Logger, slog.Default()).LogAttrs(ctx, slog.LevelError, message, append(all, attrs...)...)
}

func (l *Log) admit(method string) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.began) >= window {
		l.began, l.logged = time.Now(), make(map[string]int)
	}
	if n := l.logged[method]; n == perMethod || (n == 0 && len(l.logged) == maxMethods) {
		l.suppressed++
		return 0, false
	}
	l.logged[method]++
	suppressed, l.suppressed = l.suppressed, 0
	return suppressed, true
}

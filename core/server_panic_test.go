package core

import (
	"log"
	"log/slog"
	"testing"
)

// It replaces the default logger, so it does not run in parallel.
func TestPanicIsLoggedByDefault(t *testing.T) {
	records := make(logRecords, 100)
	defer log.SetFlags(log.Flags())
	defer log.SetOutput(log.Writer())
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(records))
	_, _, p := serveAccount(t, DaemonOptions{}, ProxyOptions{})
	for range p.Batch().Call("panic", "oops").Do(t.Context()) {
	}
	if len(records) != 1 {
		t.Errorf("a panic in a batch left %d records", len(records))
	}
	for range 50 {
		p.Call(t.Context(), "panic", nil, "oops")
	}
	if n := len(records); n < 2 || n > 25 {
		t.Errorf("51 panics left %d records", n)
	}
}

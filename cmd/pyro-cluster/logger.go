package main

import (
	"bytes"
	"io"
	"log/slog"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/outlet"
)

// newLogger returns a logger that writes to w and to all copies.
func newLogger(w io.Writer, level, format string, copies ...io.Writer) *slog.Logger {
	var l slog.Level
	if err := l.UnmarshalText([]byte(level)); err != nil {
		panic(err) // the flag allows only slog's words
	}
	opts := &slog.HandlerOptions{Level: l}
	handler := func(w io.Writer) slog.Handler {
		if format == "json" {
			return slog.NewJSONHandler(w, opts)
		}
		return slog.NewTextHandler(w, opts)
	}
	if o, ok := w.(*outlet.Outlet); ok { // the notice of lost lines must parse like the other lines
		o.DescribeLost(func(count int) []byte {
			var line bytes.Buffer
			slog.New(handler(&line)).Error("log lines were dropped: the output is blocked or not writable", "count", count)
			return line.Bytes()
		})
	}
	return slog.New(core.NewLogHandler(handler(io.MultiWriter(append([]io.Writer{w}, copies...)...))))
}

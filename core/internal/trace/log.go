package trace

import (
	"context"
	"encoding/hex"
	"log/slog"
)

// NewLogHandler returns a handler that adds to each record of h the id of the call that it was
// logged in, if call returns one.
func NewLogHandler(h slog.Handler, call func(ctx context.Context) (id [16]byte, ok bool)) slog.Handler {
	return &logHandler{h, call}
}

type logHandler struct {
	slog.Handler
	call func(ctx context.Context) (id [16]byte, ok bool)
}

func (h *logHandler) Handle(ctx context.Context, r slog.Record) error {
	if id, ok := h.call(ctx); ok {
		r = r.Clone()
		r.AddAttrs(slog.String("call_id", hex.EncodeToString(id[:])))
	}
	return h.Handler.Handle(ctx, r)
}

func (h *logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &logHandler{h.Handler.WithAttrs(attrs), h.call}
}

func (h *logHandler) WithGroup(name string) slog.Handler {
	return &logHandler{h.Handler.WithGroup(name), h.call}
}

package core

import (
	"context"
	"encoding/hex"
	"log/slog"
)

// NewLogHandler returns a handler that adds the attribute "call_id" to each record of h that is
// logged with the context of a served call.  Its value is the correlation id, which travels with
// the call and with the calls that its method makes.
func NewLogHandler(h slog.Handler) slog.Handler { return &logHandler{h} }

type logHandler struct{ slog.Handler }

func (h *logHandler) Handle(ctx context.Context, r slog.Record) error {
	if info := CallInfoFrom(ctx); info != nil {
		r = r.Clone()
		r.AddAttrs(slog.String("call_id", hex.EncodeToString(info.CorrelationID[:])))
	}
	return h.Handler.Handle(ctx, r)
}

func (h *logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &logHandler{h.Handler.WithAttrs(attrs)}
}

func (h *logHandler) WithGroup(name string) slog.Handler {
	return &logHandler{h.Handler.WithGroup(name)}
}

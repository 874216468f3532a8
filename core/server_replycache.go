package core

import (
	"context"
	"encoding/binary"
	"log/slog"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/replycache"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// AnswerOptions say where a daemon keeps the answers of methods with the contract [expose.Once].
type AnswerOptions struct {
	// Dir is a directory that servers of one machine share. Their answers survive them there: when
	// one of them was killed or is stopped, the others tell its clients what became of their calls.
	// Empty keeps answers in the memory of the process, which covers connections that break.
	Dir string
	// MaxBytes bounds the memory, or the file, for them; zero means 64 MiB. Without room for an
	// answer, calls are refused before they run.
	MaxBytes int
	// Keeper is the host:port of another process with the same directory, for clients that know no
	// other member of the group (pyro-cluster keeper).
	Keeper string
}

// openReplyCache begins to keep the answers of a connection if the object has methods that need it, and
// returns what the client is told: nil if there is nothing to tell.
func (c *serverConn) openReplyCache(m wire.Message, o *object) []byte {
	wanted, ok := m.Annotation(wire.AnnotationReplyCache)
	if !ok || len(wanted) != 4 || !o.cachesReplies {
		return nil
	}
	s, err := c.daemon.replyCache.Open(time.Duration(binary.BigEndian.Uint32(wanted)) * time.Millisecond)
	if err != nil {
		c.daemon.opts.Logger.LogAttrs(c.ctx, slog.LevelError, "answers cannot be kept", slog.Any("error", err))
		return []byte{}
	}
	s.Noted = o.outcome != nil
	c.cache = s
	return append(s.Append(nil), c.daemon.opts.Answers.Keeper...)
}

// answerCached is answer for a call whose answer is kept.
func (dp *dispatcher) answerCached(ctx context.Context, r *incoming) (goesOn bool) {
	r.cached = true
	defer func() { r.cached, r.call = false, 0 }()
	id, rest := wire.CutCallID(r.Annotations)
	if id == 0 {
		return dp.answer(ctx, r)
	}
	r.Annotations, r.call = rest, id
	kept, err := dp.conn.cache.Begin(id)
	if err != nil {
		return dp.refuseCached(ctx, r, err)
	}
	start := len(dp.out)
	goesOn = dp.answer(ctx, r)
	if value, ok := dp.pack.Last(dp.out, start); ok {
		head := wire.ResultHeader(len(value))
		kept.Answer(head[:], value, nil)
	} else if dp.large != nil {
		kept.Answer(dp.out[start:dp.cut], dp.large, dp.out[dp.cut:])
	} else {
		kept.Answer(dp.out[start:], nil, nil)
	}
	return goesOn
}

// refuseCached answers a call that must not run.
func (dp *dispatcher) refuseCached(ctx context.Context, r *incoming, reason error) (goesOn bool) {
	s, ok := dp.conn.serializer(r.Serializer)
	if !ok {
		return false
	}
	e := errNoRoom()
	if reason != replycache.ErrFull {
		e = python.ConnectionClosedError.New("the call was not run: %v", reason) // the client needs another connection
	}
	return dp.replyError(dp.newCall(ctx, r.Message, s), r.Message, s, e, notExecuted)
}

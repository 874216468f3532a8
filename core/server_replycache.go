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

// keepFor begins to keep the answers of a connection if the object has methods that need it, and
// returns what the client is told: nil if there is nothing to tell.
func (c *serverConn) keepFor(m wire.Message, o *object) []byte {
	wanted, ok := m.Annotation(wire.AnnotationKept)
	if !ok || len(wanted) != 4 || !o.keepsAnswers {
		return nil
	}
	s, err := c.d.answers.Open(time.Duration(binary.BigEndian.Uint32(wanted)) * time.Millisecond)
	if err != nil {
		c.d.opts.Logger.LogAttrs(c.ctx, slog.LevelError, "answers cannot be kept", slog.Any("error", err))
		return []byte{}
	}
	s.Noted = o.outcome != nil
	c.kept = s
	return append(s.Append(nil), c.d.opts.Answers.Keeper...)
}

// answerKept is answer for a call whose answer is kept.
func (c *turn) answerKept(ctx context.Context, r *incoming) (goesOn bool) {
	r.kept = true
	defer func() { r.kept, r.call = false, 0 }()
	id, rest := wire.CutCallID(r.Annotations)
	if id == 0 {
		return c.answer(ctx, r)
	}
	r.Annotations, r.call = rest, id
	kept, err := c.kept.Begin(id)
	if err != nil {
		return c.refuseKept(ctx, r, err)
	}
	start := len(c.out)
	goesOn = c.answer(ctx, r)
	if value, ok := c.pack.Last(c.out, start); ok {
		head := wire.ResultHeader(len(value))
		kept.Answer(head[:], value, nil)
	} else if c.large != nil {
		kept.Answer(c.out[start:c.cut], c.large, c.out[c.cut:])
	} else {
		kept.Answer(c.out[start:], nil, nil)
	}
	return goesOn
}

// refuseKept answers a call that must not run.
func (c *turn) refuseKept(ctx context.Context, r *incoming, reason error) (goesOn bool) {
	s, ok := c.serializer(r.Serializer)
	if !ok {
		return false
	}
	e := errNoRoom()
	if reason != replycache.ErrFull {
		e = python.ConnectionClosedError.New("the call was not run: %v", reason) // the client needs another connection
	}
	return c.replyError(c.newCall(ctx, r.Message, s), r.Message, s, e, notExecuted)
}

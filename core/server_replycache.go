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

// AnswerOptions configure a daemon's reply cache, which holds the replies of methods with the
// contract [expose.Once].
type AnswerOptions struct {
	// Dir is a directory that the servers of one machine share, so that the cache survives a crash:
	// if one server is killed or paused, the others tell its clients the outcomes of their calls.
	// Empty keeps the cache in process memory, which covers broken connections only.  Use a file system
	// in memory, such as /dev/shm, and let only the servers' user read the directory.  Each server takes
	// 2 MB besides its replies, and the file of a dead server is removed after two minutes.
	Dir string
	// MaxBytes limits the cache's memory or file.  Zero means 64 MiB.  A full cache evicts its oldest
	// replies, and a client that still asks for one gets an unknown outcome.  Calls are rejected
	// before they run only if that makes no room.
	MaxBytes int
	// Keeper is the host:port of another process with the same directory, for clients that know no
	// other member of the group (pyro-cluster keeper).  A keeper does not ask the nodes who its
	// clients are, so its --secret-file must have their secrets.  It accepts their server tokens only
	// if this is its own address, and not a proxy's.  It cannot verify the tokens of a router or gateway.
	Keeper string
}

// openReplyCache opens the connection's cache session, if the client asks for one and the object
// needs it.  It returns the data of annotation PCKA, or nil to send none.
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

// answerCached is like answer, but also stores the reply in the reply cache.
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
	returned := false
	defer func() {
		if !returned { // After runtime.Goexit, the slot must not count as running for good.
			kept.Answer(nil, nil, nil)
		}
	}()
	goesOn = dp.answer(ctx, r)
	returned = true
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

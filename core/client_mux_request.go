package core

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/msgpack"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/once"
)

// request is a call or PING to be sent on a [muxConn].
type request struct {
	ready []byte // the encoded message without its sequence number, or nil to encode v
	sent  int    // size in bytes, set by append

	v             *Invocation
	conn          *clientConn
	method        *remoteMethod // nil if v is not a call of the object's methods
	meta          *callMeta
	flags         uint16
	timeoutMillis int64  // the caller's remaining time; 0 means no deadline
	callID        uint64 // id in the reply cache, or 0

	packed     bool // the call is encoded as a part of a packed message
	repeatable bool // the call is read-only or has an idempotency key
}

// prepare makes r the request of v on c, and chooses its encoding.
func (r *request) prepare(ctx context.Context, c *clientConn, v *Invocation) (err error) {
	if r.flags, r.method, err = c.flags(v); err != nil {
		return err
	}
	if v.named {
		err = v.encode(c.proxy.daemon(ctx))
	} else if v.Args.Failed != nil {
		err = v.unsent(v.Args.Failed)
	}
	if err != nil {
		return err
	}
	r.v, r.conn, r.meta = v, c, callMetaFrom(ctx)
	if r.meta.WantsPushback {
		r.meta = c.askForPushback(r.meta, r.flags)
	}
	if deadline, ok := ctx.Deadline(); ok && !r.isOneway() {
		r.timeoutMillis = max(time.Until(deadline).Milliseconds(), 1)
	}
	if r.method != nil {
		r.repeatable = !r.isOneway() && (r.method.readOnly || r.meta.has(once.Annotation))
		r.packed = c.packs && r.method.number < wire.PackedOneway && v.fitsPacked() && r.meta.fitsPacked()
	}
	if r.packed { // a packed call is small and never compressed
		return nil
	}
	if err := r.checkSize(); err != nil || !c.proxy.opts.Compress {
		return err
	}
	return r.compress()
}

func (r *request) isOneway() bool { return r.flags&wire.FlagOneway != 0 }

// large returns the argument bytes that are written from the caller's memory, without a copy.
func (r *request) large() []byte {
	if r.ready != nil {
		return nil
	}
	return r.v.Args.Large
}

// append appends the encoded request to b.  It omits r.large(), and returns the offset at which
// those bytes belong as cut.
func (r *request) append(b []byte, pack *wire.Packer, seq uint16) (_ []byte, cut int, err error) {
	if !r.packed {
		return r.appendMessage(b, seq)
	}
	if r.isOneway() {
		seq = wire.PackedOneway
	}
	annotations := r.meta.Annotations
	if !r.meta.StableID.IsZero() {
		var room [128]byte
		annotations = r.conn.appendStableID(append(room[:0], annotations...), r.meta.StableID)
	}
	b, r.sent = pack.Call(b, seq, r.method.number, r.v.Args.N, r.v.Args.B, annotations, r.timeoutMillis, r.callID)
	return b, 0, nil
}

// appendMessage is like append, for a request that is not packed.
func (r *request) appendMessage(b []byte, seq uint16) (_ []byte, cut int, err error) {
	start := len(b)
	if r.ready != nil {
		b = append(b, r.ready...)
		binary.BigEndian.PutUint16(b[start+10:], seq)
		if r.method != nil && r.method.cached {
			wire.AppendCallID(b[:start+wire.HeaderBytes], r.callID)
		}
		r.sent = len(r.ready)
		return b, 0, nil
	}
	b = append(b, requestHeader...)
	if r.method != nil && r.method.cached {
		b = wire.AppendCallID(b, r.callID)
	}
	if r.meta.Err != nil {
		return b[:start], 0, r.v.unsent(r.meta.Err)
	}
	b = r.conn.appendStableID(append(b, r.meta.Annotations...), r.meta.StableID)
	if r.timeoutMillis > 0 {
		b = wire.AppendDeadline(b, r.timeoutMillis)
	}
	annotations := len(b) - start - wire.HeaderBytes
	if r.method != nil {
		b = append(b, r.method.prefix...)
	} else {
		b = msgpack.AppendTarget(b, cmp.Or(r.v.object, r.conn.object), r.v.method)
	}
	if b, cut, err = r.v.appendArguments(b); err != nil {
		return b[:start], 0, r.v.unsent(err)
	}
	r.sent = len(b) - start + len(r.v.Args.Large)
	body := r.sent - wire.HeaderBytes
	if body > min(r.conn.peerLimit, wire.MaxSendBytes) {
		return b[:start], 0, r.v.unsent(wire.TooLarge(int64(body), min(r.conn.peerLimit, wire.MaxSendBytes)))
	}
	h := b[start : start+wire.HeaderBytes]
	binary.BigEndian.PutUint64(h[8:], uint64(r.flags)<<48|uint64(seq)<<32|uint64(body-annotations))
	binary.BigEndian.PutUint32(h[16:], uint32(annotations))
	if r.meta.HasCorrelationID {
		h[9] |= wire.FlagCorrelationID
		copy(h[20:], r.meta.CorrelationID[:])
	}
	return b, cut, nil
}

// requestHeader is the header of an INVOKE in msgpack, with zeros where [request.appendMessage]
// fills in flags, number, lengths and correlation id.
const requestHeader = wire.HeaderTag + "\x01\xf6\x04\x04" + "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00" +
	"\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00" + "\x00\x00\x4d\xc5"

// checkSize rejects oversized arguments before they are copied under the connection's lock.
func (r *request) checkSize() error {
	if len(r.v.Args.B)+len(r.v.Args.Large) <= r.conn.peerLimit {
		return nil
	}
	_, _, err := r.appendMessage(nil, 0)
	return err
}

// compress encodes and compresses the message now, so that this does not happen under the
// connection's lock.
func (r *request) compress() error {
	b, cut, err := r.appendMessage(nil, 0)
	if err == nil {
		b = slices.Insert(b, cut, r.v.Args.Large...)
		r.ready = wire.CompressMessage(b, 0)
	}
	return err
}

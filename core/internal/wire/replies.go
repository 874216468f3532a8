package wire

import (
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/core/internal/bufpool"
)

// NoticeSeq is the sequence number of the messages that a server sends without being asked.
const NoticeSeq = 0xffff

// Reply is the memory for the reply to one call of a multiplexed connection.
type Reply struct {
	Head Header
	Body []byte // annotations and payload; the payload alone if the reply was packed
	Bad  error  // why the body was skipped
}

// Calls are the calls in flight on a multiplexed connection, as a [ReplyReader] sees them.
type Calls interface {
	// Expected returns the memory for the reply with the number seq, or nil if no call has that
	// number.
	Expected(seq uint16) *Reply
	// Answered is called when that memory has the whole reply.
	Answered(seq uint16)
	// Draining is called when the server has said that it shuts down.
	Draining()
}

// ReplyReader reads the replies of a multiplexed connection.  It is a state machine that does one
// read per step, so one goroutine can stop in the middle of a reply and another can continue.  One
// goroutine at a time may call Step.
type ReplyReader struct {
	// Heard is incremented whenever bytes arrive.  Any goroutine may read it.
	Heard atomic.Uint64
	// Pieces is like Heard, but counts only bytes that complete no reply, so answers to PING do not count.
	Pieces atomic.Uint64

	conn  *Conn
	calls Calls
	packs bool   // the server may send packed messages
	large *Reply // the reply whose body is being read in place, or skipped
	skip  int64  // bytes of that body that are still to be skipped
}

// NewReplyReader returns a reader of conn.  packs says that both ends have agreed on packed
// messages.
func NewReplyReader(conn *Conn, calls Calls, packs bool) *ReplyReader {
	return &ReplyReader{conn: conn, calls: calls, packs: packs}
}

// IsPacked reports whether a reply is a packed message, or came in one.
func (r *ReplyReader) IsPacked(h *Header) bool {
	return h.Flags&FlagPacked != 0 && h.Type == MsgResult && r.packs
}

// Step reads at most once, delivers the complete replies, and returns their number.  If poll is set,
// it busy-polls briefly before it blocks.  After a timeout it can be called again.
func (r *ReplyReader) Step(poll bool) (n int, err error) {
	switch {
	case r.skip > 0:
		n, err = r.stepSkip()
	case r.large != nil:
		n, err = r.stepLarge()
	default:
		n, err = r.stepSmall(poll)
	}
	if err == nil {
		r.Heard.Add(1)
		if n == 0 {
			r.Pieces.Add(1)
		}
	}
	return n, err
}

func (r *ReplyReader) stepSmall(poll bool) (int, error) {
	n, size, err := r.deliverAll()
	if n > 0 || err != nil || r.large != nil {
		return n, err
	}
	in := r.conn.In
	if poll {
		in.Poll()
	}
	if in.Buffered() < size {
		if err := in.Fill(size); err != nil && in.Buffered() > 0 {
			return 0, Torn(err)
		} else if err != nil {
			return 0, err
		}
	}
	n, _, err = r.deliverAll()
	return n, err
}

// deliverAll delivers the buffered replies.  It returns their number, and the size of the next
// message as far as that is known.
func (r *ReplyReader) deliverAll() (n, next int, err error) {
	in := r.conn.In
	for in.Buffered() >= HeaderBytes {
		b := in.b[in.r:in.w]
		h, err := ParseHeader(b[:HeaderBytes], r.conn.Limit)
		if IsTooLarge(err) && h.BodyLen() <= MaxSendBytes {
			return n, 0, r.beginSkip(&h, err)
		}
		if err != nil {
			return n, 0, err
		}
		switch size := HeaderBytes + int(h.BodyLen()); {
		case len(b) >= size:
			delivered, err := r.deliver(&h, b[HeaderBytes:size])
			n += delivered
			if err != nil {
				return n, 0, err
			}
			in.Discard(size)
		case size > MaxPacked && r.IsPacked(&h):
			return n, 0, Errorf("packed message of %d bytes, want at most %d", size, MaxPacked)
		case size > MaxReadBuffer:
			return n, 0, r.beginLarge(&h)
		default:
			return n, size, nil
		}
	}
	return n, HeaderBytes, nil
}

// deliver hands over a whole message, and returns how many replies it had.
func (r *ReplyReader) deliver(h *Header, body []byte) (n int, err error) {
	switch {
	case r.IsPacked(h):
		for ; len(body) > 0 && err == nil; n++ {
			var value []byte
			if h.Seq, value, body, err = CutValue(body); err == nil {
				err = r.answer(h, value)
			}
		}
		return n, err
	case h.Seq == NoticeSeq && h.Type == MsgResult:
		r.calls.Draining()
	case h.Seq == NoticeSeq && h.Type == MsgPing: // a keepalive
	default:
		err = r.answer(h, body)
	}
	return 1, err
}

func (r *ReplyReader) answer(h *Header, body []byte) error {
	reply, err := r.expected(h)
	if err != nil {
		return err
	}
	reply.Body = append(reply.Body, body...)
	r.calls.Answered(h.Seq)
	return nil
}

// expected returns the memory for the reply with the header h, with an empty body.
func (r *ReplyReader) expected(h *Header) (*Reply, error) {
	reply := r.calls.Expected(h.Seq)
	if reply == nil {
		return nil, Errorf("reply %d to no call", h.Seq)
	}
	reply.Head, reply.Body, reply.Bad = *h, reply.Body[:0], nil
	return reply, nil
}

// beginLarge has the next steps read a body straight into the memory of its call.
func (r *ReplyReader) beginLarge(h *Header) (err error) {
	r.conn.In.Discard(HeaderBytes)
	if r.large, err = r.expected(h); err != nil {
		return err
	}
	size := int(h.BodyLen())
	if cap(r.large.Body) < size {
		r.large.Body = bufpool.GetLarge(size)
	}
	if cap(r.large.Body) == 0 {
		r.large.Body = make([]byte, 0, NextStep(size, r.conn.In.Buffered()))
	}
	return nil
}

func (r *ReplyReader) stepLarge() (int, error) {
	b, size := r.large.Body, int(r.large.Head.BodyLen())
	if len(b) == cap(b) {
		b = append(make([]byte, 0, NextStep(size, cap(b))), b...)
	}
	n, err := r.conn.In.Read(b[len(b):min(cap(b), size)])
	r.large.Body = b[:len(b)+n]
	if len(r.large.Body) < size {
		return 0, Torn(err)
	}
	r.endLarge()
	return 1, nil
}

// beginSkip has the next steps drop a body that is too large, so that only its own call fails.
func (r *ReplyReader) beginSkip(h *Header, tooLarge error) (err error) {
	r.conn.In.Discard(HeaderBytes)
	if r.large, err = r.expected(h); err != nil {
		return err
	}
	r.large.Bad, r.skip = tooLarge, h.BodyLen()
	return nil
}

func (r *ReplyReader) stepSkip() (int, error) {
	in := r.conn.In
	if in.Buffered() == 0 {
		if err := in.Fill(MaxReadBuffer); err != nil {
			return 0, Torn(err)
		}
	}
	n := min(r.skip, int64(in.Buffered()))
	in.Discard(int(n))
	r.skip -= n
	if r.skip > 0 {
		return 0, nil
	}
	r.endLarge()
	return 1, nil
}

func (r *ReplyReader) endLarge() {
	seq := r.large.Head.Seq
	r.large = nil
	r.calls.Answered(seq)
}

package link

import (
	"bytes"
	"context"
	"errors"
	"io"
	"time"
)

// readBytes is how much is read at a time.
const readBytes = 64 << 10

// stream is a TCP or TLS connection.
type stream interface {
	io.ReadWriter
	CloseWrite() error
}

// direction is one of the two directions of a connection.  Only its own goroutine uses it.
type direction struct {
	c        *conn
	src, dst stream
	line     line
	failed   bool    // true if the direction ended other than by a clean EOF
	who      *caller // nil once the peer is identified, or if its identity does not matter

	frames *frames // nil without Options.Frames
	held   []byte  // a partial header, held back since the frame may have to be cut
	cut    *cut    // the cut of the current frame; usually nil
	left   int64   // bytes to forward before the cut
}

func newDirection(c *conn, src, dst stream) *direction {
	d := &direction{c: c, src: src, dst: dst, line: line{c: c, dst: dst, room: make(chan struct{}, 1)}}
	if c.p.opts.Frames {
		d.frames = &frames{}
	}
	return d
}

// run forwards bytes until EOF or an error.
func (d *direction) run(ctx context.Context) {
	buf := make([]byte, readBytes)
	for {
		n, err := d.src.Read(buf)
		if n > 0 && !d.pass(ctx, buf[:n]) {
			d.failed = true
			return
		}
		if err != nil {
			d.finish(ctx, err)
			return
		}
	}
}

// finish forwards the end of the stream: FIN as FIN, RST as RST.
func (d *direction) finish(ctx context.Context, err error) {
	if d.c.vanish(ctx) {
		return
	}
	if !errors.Is(err, io.EOF) {
		d.failed = true
		d.send(ctx, nil, d.c.reset)
		return
	}
	d.failed = !d.send(ctx, d.held, func() { d.dst.CloseWrite() })
}

// pass forwards b, subject to the active faults.  It reports whether forwarding can continue.
func (d *direction) pass(ctx context.Context, b []byte) bool {
	if d.who != nil {
		d.identify(b)
	}
	switch {
	case d.c.lose():
		return true
	case d.frames == nil:
		return d.send(ctx, b, nil)
	case d.cut != nil || len(d.held) > 0 || d.c.p.armed.Load() > 0:
		return d.passUntilCut(ctx, b)
	}
	d.frames.advance(b)
	return d.send(ctx, b, nil)
}

// passUntilCut forwards b frame by frame, and applies a pending cut.
func (d *direction) passUntilCut(ctx context.Context, b []byte) bool {
	if len(d.held) > 0 {
		b = append(d.held, b...)
		d.held = nil
	}
	for len(b) > 0 {
		if d.cut == nil && d.frames.atStart() && !d.choose(b) {
			d.held = bytes.Clone(b)
			return true
		}
		n := d.frames.span(b)
		if d.cut != nil {
			n = int(min(d.left, int64(len(b))))
		}
		d.frames.advance(b[:n])
		if !d.send(ctx, b[:n], nil) {
			return false
		}
		b = b[n:]
		if d.cut == nil {
			continue
		}
		d.left -= int64(n)
		if d.left == 0 && d.c.p.perform(d.cut) {
			d.send(ctx, nil, d.c.reset)
			return false
		} else if d.left == 0 {
			d.cut = nil // the cut was withdrawn
		}
	}
	return true
}

// choose decides whether the frame that b begins with is cut.  False means that b is too short to
// know.
func (d *direction) choose(b []byte) bool {
	size, ok := frameSize(b)
	if !ok {
		return true // the stream has no frames, as d.frames will detect too
	}
	if size == 0 {
		return d.c.p.armed.Load() == 0
	}
	if isRecord(b[0]) && b[0] != recordData {
		return true // a handshake or an alert: no call is in it
	}
	d.cut = d.c.p.takeCut()
	if d.cut != nil {
		d.left = size / 2
	}
	return true
}

// settleCut completes or requeues this direction's cut after the connection has ended.
func (d *direction) settleCut() {
	if d.cut != nil {
		d.c.p.settle(d.cut)
	}
}

// send forwards b, and afterwards calls then, if it is not nil.  It goes through the delay line
// while a delay is set, and until the line is empty, or b would overtake delayed bytes.  It reports
// whether forwarding can continue.
func (d *direction) send(ctx context.Context, b []byte, then func()) bool {
	delay := time.Duration(max(d.c.p.delay.Load(), d.c.delay.Load()))
	if delay > 0 || d.line.busy.Load() {
		return d.line.put(ctx, parcel{due: time.Now().Add(delay), data: bytes.Clone(b), then: then})
	}
	if len(b) > 0 {
		if _, err := d.dst.Write(b); err != nil {
			// Do not reset yet.  The peer's last bytes may still be in flight in the other
			// direction, whose end then ends the connection.
			return false
		}
	}
	if then != nil {
		then()
	}
	return true
}

// caller collects the first bytes of a peer that has not been identified yet.
type caller struct{ first []byte }

// maxFirst is how many bytes Options.From gets at most, unless more came at once.
const maxFirst = 1 << 10

// identify passes the bytes so far to Options.From, to identify the dialing peer.
func (d *direction) identify(b []byte) {
	d.who.first = append(d.who.first, b...)
	name := d.c.p.opts.From(d.who.first)
	if name == "" && len(d.who.first) < maxFirst {
		return
	}
	d.who = nil
	d.c.p.identified(d.c, name)
}

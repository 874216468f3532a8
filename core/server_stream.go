package core

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// makeStreams prepares the daemon for item streams: when a method returns an iterator, its caller
// gets the id of a stream and asks for the items one by one, by calls of get_next_stream_item of
// the daemon's own object (Pyro5 docs, "Item streaming").
func makeStreams(d *Daemon) {
	d.streams = streamTable{
		limit:     d.opts.MaxStreams,
		lifetime:  d.opts.StreamLifetime,
		linger:    d.opts.StreamLinger,
		runMarked: d.runMarked,
		onPanic:   func(call context.Context, err error) { d.logPanic(call.(*servedCall), err) },
	}
}

// nextItem returns the next item of a stream, which call asks for.  The errors, StopIteration after
// the last item among them, end the stream.
func (d *Daemon) nextItem(call *servedCall, id string) (any, error) {
	stream := d.streams.claim(&call.conn.streams, id)
	if stream == nil {
		return nil, errStreamEnded()
	}
	if call.holdsReading() {
		defer call.conn.watchDisconnect(func() { d.streams.leave(&call.conn.streams) })()
	}
	item, err := stream.nextItem()
	if err != nil {
		d.streams.end(stream)
		d.logPanic(stream.call.(*servedCall), err)
		if e, ok := errors.AsType[*python.Exception](err); !ok || e.Class != python.StopIteration {
			d.callFailed(stream.call, err)
		}
	}
	return item, err
}

// watchDisconnectAfter is how long an iterator may block before the connection is watched for a
// disconnect.
const watchDisconnectAfter = time.Second

// watchDisconnect calls ended if the client disconnects while the connection's only reader runs a
// method.  Otherwise nobody would notice for as long as the method blocks.  The caller must call
// stop before it reads again.  Bytes that arrive meanwhile stay in the read buffer.
func (c *serverConn) watchDisconnect(ended func()) (stop func()) {
	looked := make(chan struct{})
	timer := time.AfterFunc(watchDisconnectAfter, func() {
		defer close(looked)
		if _, err := c.In.Peek(1); err != nil && !wire.IsTimeout(err) {
			ended()
		}
	})
	return func() {
		if timer.Stop() {
			return
		}
		c.Socket.SetReadDeadline(wire.LongAgo)
		<-looked
		c.Socket.SetReadDeadline(time.Time{}) // wait restores Shutdown's deadline
	}
}

// replyStream answers with the id of a new stream, and calls end when the stream ends.  Clients
// without streams see the reply as an exception.
func (dp *dispatcher) replyStream(call *servedCall, m wire.Message, s python.Serializer, o *object, iterator any, end func()) bool {
	h := call.replyHeader(m)
	h.Flags |= wire.FlagException | wire.FlagItemStream
	a := call.takeReply()
	cancelContext := call.takeCancel()
	cancel := func() { cancelContext(); end() }
	if dp.conn.daemon.opts.NoStreams {
		cancel()
	} else {
		id, err := dp.conn.daemon.streams.open(&dp.conn.streams, streamSource{call: call, iterator: iterator, serial: o.serial, onEnd: cancel})
		if err != nil {
			return dp.replyError(call, m, s, err, nil)
		}
		if dp.conn.daemon.draining.Load() {
			dp.conn.raw.SetReadDeadline(dp.conn.drainDeadline())
		}
		if a == nil {
			a = make(Annotations, 1)
		}
		a[wire.AnnotationStream] = []byte(id)
	}
	e := python.ProtocolError.New("result of call is an iterator")
	e.Attributes = map[string]any{python.TracebackKey: nil}
	if err := dp.prepare(h, a, s, e); err != nil {
		dp.conn.daemon.opts.Logger.LogAttrs(call, slog.LevelError, "stream", slog.Any("error", err))
		return false
	}
	return true
}

package core

import (
	"context"
	"errors"
	"log/slog"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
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

// nextItem returns the next item of the stream id, or StopIteration after the last.  Any error ends
// the stream.
func (d *Daemon) nextItem(call *servedCall, id string) (any, error) {
	stream := d.streams.claim(&call.conn.streams, id)
	if stream == nil {
		return nil, errStreamEnded()
	}
	if call.holdsReading() {
		defer call.conn.watchDisconnect(func() { d.streams.leave(&call.conn.streams) })()
	}
	var item any
	err := stream.call.(*servedCall).denialOfStream()
	if err == nil {
		item, err = stream.nextItem()
	}
	d.streams.unclaim(&call.conn.streams, stream)
	if err != nil {
		d.streams.end(stream)
		d.logPanic(stream.call.(*servedCall), err)
		if e, ok := errors.AsType[*python.Exception](err); !ok || e.Class != python.StopIteration {
			d.callFailed(stream.call, err)
		}
	}
	return item, errcode.WithoutRefusal(err)
}

// The methods of the daemon's own object with which clients read streams.
const (
	nextItemMethod    = "get_next_stream_item"
	closeStreamMethod = "close_stream"
)

// closeStreamOneway runs close_stream, bypassing the limit on oneway calls: the calls that exhaust
// the limit may be waiting for this stream to close.  The work is still bounded, at one worker per
// stream.
func (dp *dispatcher) closeStreamOneway(call *servedCall, o *object, r python.Request) bool {
	d, m := dp.conn.daemon, o.methods[closeStreamMethod]
	call.observation.of(m.observer)
	defer call.end()
	args, err := m.Bind(r.Args, r.Kwargs)
	if err != nil {
		call.observation.ends(CallNotExecuted)
		d.logUnseen(call, err)
		return true
	}
	id, _ := args[0].(string)
	if stream := d.streams.take(id); stream != nil {
		d.running.Add(1)
		d.workers.start(func() { // the iterator's cleanup may block
			defer d.running.Done()
			d.streams.end(stream)
		})
	}
	return true
}

// replyStream answers with the id of a new stream, and calls end when the stream ends.  Clients
// without streams see the reply as an exception.
func (dp *dispatcher) replyStream(call *servedCall, m wire.Message, s python.Serializer, o *object, iterator any, end func()) bool {
	h := call.replyHeader(m)
	h.Flags |= wire.FlagException | wire.FlagItemStream
	cancel := call.keepForStream()
	a := call.takeReply()
	if dp.conn.daemon.opts.NoStreams {
		cancel()
		end()
	} else {
		id, err := dp.conn.daemon.streams.open(&dp.conn.streams, streamSource{call: call, iterator: iterator, serial: o.serial, cancel: cancel, onStop: end})
		if err != nil {
			return dp.replyError(call, m, s, err, nil)
		}
		if dp.conn.daemon.draining.Load() {
			dp.conn.closeWhenIdle()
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

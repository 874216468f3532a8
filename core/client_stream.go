package core

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Stream delivers the items of a remote iterator or generator one by one (Pyro5 docs, "Item
// streaming").  Unless its connection is multiplexed, a stream occupies that connection until it
// ends, so close a stream that you do not read to its end.  It is not safe for concurrent use.
type Stream struct {
	c   conn // nil once the stream has ended
	id  string
	end error // why it ended
}

// HasStreams reports whether the proxy has item streams that have not ended.  Close would break them.
func (p *Proxy) HasStreams() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.relayed) > 0 {
		return true
	}
	for c := range p.open {
		switch c := c.(type) {
		case *muxConn:
			if c.streams.Load() > 0 {
				return true
			}
		case *clientConn:
			if c.streaming.Load() {
				return true
			}
		}
	}
	return false
}

// OpenStreams returns how many item streams the proxy has open, except on multiplexed connections that
// it has replaced.
func (p *Proxy) OpenStreams() int {
	n := p.plainStreams.Load()
	if m := p.mux.Load(); m != nil {
		n += m.streams.Load()
	}
	return int(n)
}

// storeIn stores s in out.  It closes the stream if out is nil or cannot hold a stream.
func (s *Stream) storeIn(ctx context.Context, method string, out any) error {
	switch out := out.(type) {
	case **Stream:
		*out = s
	case *Stream:
		*out = *s
	case *any:
		*out = s
	case *Raw:
		*out = Raw{Stream: s}
	default:
		err := s.Close(ctx)
		if out == nil {
			return nil // the call succeeded, and the caller does not want its result
		}
		err = errors.Join(fmt.Errorf("core: result of %s is a stream: got %T to store it, want **core.Stream", method, out), err)
		return &LocalError{Executed: true, Err: err}
	}
	return nil
}

// Next stores the next item in out (see [python.Convert]).  It returns io.EOF after the last item,
// [ErrClosed] after Close, and otherwise the errors of a call.  An error ends the stream, unless
// the item merely did not fit into out.
func (s *Stream) Next(ctx context.Context, out any) error {
	if s.c == nil {
		return s.end
	}
	err := s.callDaemon(ctx, nextItemMethod, 0, out)
	remote, isRemote := errors.AsType[*python.Exception](err)
	switch {
	case isRemote && remote.Class == python.StopIteration:
		err = io.EOF
	case isRemote || s.c.breaks(err):
		// The server may still have the stream, for instance if it could not send one item.
		s.sendClose(ctx)
	default:
		return err
	}
	s.finish(err)
	return err
}

// All returns the remaining items and closes the stream when the loop ends.  An error is the last
// thing it yields.
func (s *Stream) All(ctx context.Context) iter.Seq2[any, error] {
	return func(yield func(any, error) bool) { yieldItems(ctx, s, yield) }
}

// yieldItems yields the items of s until the stream ends, an item fails or yield returns false.  It
// then closes s.
func yieldItems[T any](ctx context.Context, s *Stream, yield func(T, error) bool) {
	defer s.Close(ctx)
	for {
		var item T
		err := s.Next(ctx, &item)
		if err == io.EOF {
			return
		}
		if OutcomeOf(err) == CallNotExecuted {
			err = interruptedStream{err}
		}
		if !yield(item, err) || err != nil {
			return
		}
	}
}

// interruptedStream is the failure of a request for an item that did not reach the server.  A loop over
// the items cannot tell it from the failure of the call, so it must not say that the method has not run.
type interruptedStream struct{ error }

func (e interruptedStream) Unwrap() error { return e.error }

// CallOutcome is what [OutcomeOf] returns for the error.
func (interruptedStream) CallOutcome() CallOutcome { return CallUnknown }

// InvokeStream returns an iterator over a call's result, which is an item stream or a list.  Each
// use of the iterator makes the call again.  An error is the last value yielded.  Generated proxies
// use InvokeStream.
func InvokeStream[T any](ctx context.Context, to Invoker, call func() *Invocation) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		v := call()
		defer v.Free()
		var none T
		if err := to.Invoke(ctx, v); err != nil {
			yield(none, err)
			return
		}
		if s, ok := v.Result.Decoded.(*Stream); ok {
			yieldItems(ctx, s, yield)
			return
		}
		var list []T
		v.Result.Value(&list)
		for _, item := range list {
			if !yield(item, nil) {
				return
			}
		}
		if err := v.Result.Err(); err != nil {
			yield(none, err)
		}
	}
}

// Close ends the stream on the server and gives the connection back.  Closing again does nothing.
func (s *Stream) Close(ctx context.Context) error {
	if s.c == nil {
		return nil
	}
	err := s.sendClose(ctx)
	s.finish(ErrClosed)
	return err
}

// drop closes a stream that no caller has received.
func (s *Stream) drop() { s.Close(context.Background()) }

func (s *Stream) finish(err error) {
	c := s.c
	s.c, s.end = nil, err
	c.endStream()
}

// sendClose tells the server to close the stream.  That does not wait for the server, so it is sent
// even if ctx has ended.
func (s *Stream) sendClose(ctx context.Context) error {
	ctx = context.WithoutCancel(ctx)
	if m, shared := s.c.(*muxConn); shared && m.lost.Load() {
		// The request needs a new connection, for which the caller must not wait.
		m.streams.Add(1)
		twin := &Stream{c: m, id: s.id}
		go func() { twin.finish(twin.callClose(ctx)) }()
		return nil
	}
	return s.callClose(ctx)
}

func (s *Stream) callClose(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	return s.callDaemon(ctx, closeStreamMethod, wire.FlagOneway, nil)
}

// callDaemon calls the daemon's own object, which any connection can call.
func (s *Stream) callDaemon(ctx context.Context, method string, flags uint16, out any) error {
	v := newCall(method, out, nil)
	defer v.Free()
	v.kind, v.object, v.flags = ofDaemon, daemonID, flags
	v.Args.String(s.id)
	s.c = s.c.successor(ctx)
	err := s.c.roundTrip(ctx, v)
	if err == errRetired { // the connection may just have failed its idle check
		if next := s.c.successor(ctx); next != s.c {
			s.c = next
			err = next.roundTrip(ctx, v)
		}
	}
	if m, shared := s.c.(*muxConn); shared && (err == errRetired || err == errFull) {
		return m.c.fault(opSend, false, err)
	}
	if err != nil {
		return err
	}
	return v.store(ctx)
}

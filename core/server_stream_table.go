package core

import (
	"context"
	"crypto/rand"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/iterator"
	"github.com/pyro-cluster/pyro-cluster/core/internal/traceback"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// streamTable holds a daemon's item streams.  A stream ends when its iterator ends or fails, when
// the client closes it, when its lifetime is over, or linger after its last client has
// disconnected.  It does not linger if that client was waiting for an item, which nobody would get, or if the
// client cannot come back for it.
type streamTable struct {
	limit    int
	lifetime time.Duration // zero means no limit
	linger   time.Duration // negative means that streams do not linger

	runMarked func(f func())                        // runs an iterator
	onPanic   func(call context.Context, err error) // called if an iterator panics while it is being stopped

	mu     sync.Mutex // guards what follows
	all    map[string]*servedStream
	closed bool
}

// streamOwner represents a connection that reads streams.
type streamOwner struct {
	gone         atomic.Bool
	cannotResume bool                   // the client never reads on through another connection; set by the handshake
	streams      map[*servedStream]bool // those that it owns or waits for; guarded by streamTable.mu
}

// trackLocked updates c.streams after a stream has ended, or its owner or waiting reader has changed.  c may be nil.
func (s *streamTable) trackLocked(c *streamOwner, stream *servedStream) {
	switch {
	case c == nil:
	case s.all[stream.id] == nil || (stream.client != c && stream.asking != c):
		delete(c.streams, stream)
	case c.streams == nil:
		c.streams = map[*servedStream]bool{stream: true}
	default:
		c.streams[stream] = true
	}
}

// streamSource is where the items of a stream come from.
type streamSource struct {
	call     context.Context // context of the method that returned the iterator
	iterator any             // see package iterator
	serial   *serialLock     // the object's serial lock, or nil
	cancel   func()          // ends call
	onStop   func()          // releases the instance; only its first call has an effect
}

// servedStream is an item stream.  Its iterator runs only while an item is asked for.
type servedStream struct {
	streamSource
	streams  *streamTable
	id       string
	lifetime *time.Timer // nil without a limit

	running sync.Mutex // held while the iterator runs; taken before serial
	next    func() (any, error, bool)
	stop    func()
	closed  atomic.Bool

	// Guarded by streamTable.mu:
	client *streamOwner // nil while the stream lingers
	linger *time.Timer  // runs while client is nil
	asking *streamOwner // the connection that waits for an item, or nil
}

// open makes a stream of an iterator, and returns its id.
func (s *streamTable) open(c *streamOwner, source streamSource) (id string, err error) {
	next, stop := iter.Pull2(func(yield func(any, error) bool) { // a coroutine has its own stack, which needs the mark
		s.runMarked(func() { iterator.Of(source.iterator)(yield) })
	})
	source.onStop = sync.OnceFunc(source.onStop)
	stream := &servedStream{streamSource: source, streams: s, id: newStreamID(), next: next, stop: stop, client: c}
	if err := s.add(stream); err != nil {
		stream.closed.Store(true)
		source.cancel()
		stop() // cannot block: the iterator has not started
		source.onStop()
		return "", err
	}
	return stream.id, nil
}

func (s *streamTable) add(stream *servedStream) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed || stream.client.gone.Load():
		return python.ConnectionClosedError.New("server is shutting down")
	case len(s.all) >= s.limit:
		return python.PyroError.New("too many item streams (max=%d)", s.limit)
	}
	if s.all == nil {
		s.all = make(map[string]*servedStream)
	}
	s.all[stream.id] = stream
	s.trackLocked(stream.client, stream)
	if s.lifetime > 0 {
		stream.lifetime = time.AfterFunc(s.lifetime, func() { s.end(stream) })
	}
	return nil
}

func newStreamID() string {
	var b [16]byte
	rand.Read(b[:])
	b[6], b[8] = b[6]&0x0f|0x40, b[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

// errStreamEnded is the answer to a client that asks for an item of a stream that is not there.
func errStreamEnded() error { return python.PyroError.New("item stream terminated") }

// claim returns the stream with that id, and marks c as waiting for an item until unclaim.  If the
// stream lingers, c becomes its owner.  The result is nil if there is no such stream, or if c is
// gone.
func (s *streamTable) claim(c *streamOwner, id string) *servedStream {
	s.mu.Lock()
	defer s.mu.Unlock()
	stream := s.all[id]
	if stream == nil || c.gone.Load() {
		return nil
	}
	if stream.client == nil {
		stream.client = c
		stream.linger.Stop()
	}
	stream.asking = c
	s.trackLocked(c, stream)
	return stream
}

// unclaim records that c has got its item.
func (s *streamTable) unclaim(c *streamOwner, stream *servedStream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if stream.asking == c {
		stream.asking = nil
	}
	s.trackLocked(c, stream)
}

// nextItem runs the iterator until it yields.  The error is StopIteration after the last item.
// After any error the caller must end the stream.
func (stream *servedStream) nextItem() (item any, err error) {
	stream.running.Lock()
	defer stream.release()
	defer func() {
		if p := recover(); p != nil {
			item, err = nil, traceback.OfPanic(p)
		}
	}()
	if stream.serial != nil {
		stream.serial.Lock()
		defer stream.serial.Unlock()
	}
	if stream.closed.Load() {
		return nil, errStreamEnded()
	}
	item, err, ok := stream.next()
	if !ok && stream.closed.Load() { // the iterator was canceled, not exhausted
		return nil, errStreamEnded()
	}
	if !ok {
		return nil, &python.Exception{Class: python.StopIteration}
	}
	return item, err
}

// release unlocks the iterator, and stops it if the stream was closed meanwhile.  It must unlock
// before it checks closed.  Otherwise a concurrent end could find the lock held after the check, and
// nobody would stop the iterator.
func (stream *servedStream) release() {
	stream.running.Unlock()
	if stream.closed.Load() {
		stream.stopIfFree()
	}
}

// stopGrace is how long an instance stays open for an iterator that runs on after its stream has ended.
const stopGrace = time.Second

// stopIfFree stops the iterator unless it is running, in which case release stops it later.
func (stream *servedStream) stopIfFree() {
	if !stream.running.TryLock() {
		// The iterator may ignore its context, and wait until its instance is closed.
		time.AfterFunc(stopGrace, func() { stream.streams.runMarked(stream.onStop) })
		return
	}
	defer stream.running.Unlock()
	defer stream.onStop()
	defer func() {
		if p := recover(); p != nil { // an iterator that yields after yield has returned false
			stream.streams.onPanic(stream.call, traceback.OfPanic(p))
		}
	}()
	if stream.serial != nil {
		stream.serial.Lock()
		defer stream.serial.Unlock()
	}
	stream.stop()
}

// end ends streams, now or as soon as their iterators have returned.  It ends all contexts first,
// because stopping one iterator may need the serial lock that another one holds while it waits.
func (s *streamTable) end(streams ...*servedStream) {
	for _, stream := range streams {
		s.remove(stream)
		if !stream.closed.Swap(true) {
			stream.cancel()
		}
	}
	for _, stream := range streams {
		stream.stopIfFree()
	}
}

func (s *streamTable) remove(stream *servedStream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.all, stream.id)
	s.trackLocked(stream.client, stream)
	if stream.lifetime != nil {
		stream.lifetime.Stop()
	}
	if stream.linger != nil {
		stream.linger.Stop()
	}
}

// take removes the stream of that id from the table, or returns nil.  The caller must end it.
func (s *streamTable) take(id string) *servedStream {
	s.mu.Lock()
	defer s.mu.Unlock()
	stream := s.all[id]
	delete(s.all, id)
	return stream
}

// endByID ends the stream of that id, if there is one.
func (s *streamTable) endByID(id string) {
	if stream := s.take(id); stream != nil {
		s.end(stream)
	}
}

// leave is called when a connection has ended, even if its calls still run.  Its streams end after
// linger, unless another connection claims them.  A stream ends at once if c was waiting for its
// next item.
func (s *streamTable) leave(c *streamOwner) {
	c.gone.Store(true)
	var ended []*servedStream
	s.mu.Lock()
	for stream := range c.streams {
		switch {
		case s.all[stream.id] == nil: // It is being ended.
		case stream.asking == c:
			ended = append(ended, stream)
		case stream.client != c:
		case s.linger < 0 || c.cannotResume:
			ended = append(ended, stream)
		default:
			stream.client = nil
			stream.linger = time.AfterFunc(s.linger, func() { s.expire(stream) })
		}
	}
	s.mu.Unlock()
	s.end(ended...)
}

// expire ends a stream that has lingered long enough.
func (s *streamTable) expire(stream *servedStream) {
	s.mu.Lock()
	lingers := stream.client == nil
	s.mu.Unlock()
	if lingers {
		s.end(stream)
	}
}

// close ends all streams and rejects new ones.
func (s *streamTable) close() {
	s.mu.Lock()
	s.closed = true
	all := s.all
	s.all = nil
	s.mu.Unlock()
	s.end(slices.Collect(maps.Values(all))...)
}

// hasOwner reports whether c owns a stream.
func (s *streamTable) hasOwner(c *streamOwner) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for stream := range c.streams {
		if stream.client == c && s.all[stream.id] != nil {
			return true
		}
	}
	return false
}

package link

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

// lineBytes limits the bytes in flight in one direction of a connection.  Reading pauses beyond it.
const lineBytes = 8 << 20

// parcelBytes is the memory overhead of a parcel.
const parcelBytes = 64

// parcel is a piece of delayed data.
type parcel struct {
	due  time.Time
	data []byte
	then func() // called after data has been written; usually nil
}

func (p parcel) size() int { return parcelBytes + len(p.data) }

// line is a delay line.  It keeps the order of the bytes, and the delay does not limit throughput.
// A goroutine runs deliver while any parcel is in flight.
type line struct {
	c   *conn
	dst io.Writer
	// busy is true while a parcel is in flight, or the line is dead.  Only put sets it, and only
	// one goroutine calls put.
	busy atomic.Bool
	room chan struct{} // capacity 1; signals a delivery to a waiting put

	mu    sync.Mutex // protects what follows
	queue []parcel
	bytes int
	dead  bool // the other side is gone
}

// put queues a parcel, and waits while the line is full.  It returns false if the line is dead or
// ctx ends.
func (l *line) put(ctx context.Context, p parcel) bool {
	for {
		l.mu.Lock()
		if l.dead {
			l.mu.Unlock()
			return false
		}
		if l.bytes < lineBytes {
			l.queue = append(l.queue, p)
			l.bytes += p.size()
			begin := !l.busy.Swap(true)
			l.mu.Unlock()
			if begin {
				l.c.pumps.Go(func() { l.deliver(ctx) })
			}
			return true
		}
		l.mu.Unlock()
		select {
		case <-l.room:
		case <-ctx.Done():
			return false
		}
	}
}

// deliver delivers parcels when they are due, until there are none left.
func (l *line) deliver(ctx context.Context) {
	for {
		p, ok := l.next()
		if !ok {
			return
		}
		if !l.hand(ctx, p) {
			l.die()
			return
		}
		l.mu.Lock()
		l.bytes -= p.size()
		l.mu.Unlock()
		l.signal()
	}
}

// next takes the first parcel; if there is none the line is idle from then on.
func (l *line) next() (parcel, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.queue) == 0 {
		l.queue = nil
		l.busy.Store(false)
		return parcel{}, false
	}
	p := l.queue[0]
	l.queue[0] = parcel{}
	l.queue = l.queue[1:]
	return p, true
}

// hand waits until a parcel is due, and writes it.  It reports whether the line can continue.
func (l *line) hand(ctx context.Context, p parcel) bool {
	if wait := time.Until(p.due); wait > 0 {
		t := time.NewTimer(wait)
		defer t.Stop()
		select {
		case <-t.C:
		case <-ctx.Done():
			return false
		}
	}
	if p.then != nil && l.c.vanish(ctx) {
		return false // a black hole hides the end of the stream too
	}
	if l.c.lose() {
		return true
	}
	if len(p.data) > 0 {
		if _, err := l.dst.Write(p.data); err != nil {
			return false
		}
	}
	if p.then != nil {
		p.then()
	}
	return true
}

// die drops the queued parcels, and refuses new ones.
func (l *line) die() {
	l.mu.Lock()
	l.dead, l.queue = true, nil
	l.mu.Unlock()
	l.signal()
}

func (l *line) signal() {
	select {
	case l.room <- struct{}{}:
	default:
	}
}

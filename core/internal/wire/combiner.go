package wire

import (
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/bufpool"
)

// Combiner lets many goroutines write to one connection with few system calls (flat combining, see
// core/DESIGN.md): a goroutine that finds another one writing leaves its bytes for that one to
// write.
type Combiner struct {
	to messageWriter // used only by the goroutine that has set busy

	mu      sync.Mutex
	room    sync.Cond // signaled when waiting has been written
	waiting []byte
	spare   []byte
	busy    bool
	err     error // first write error; sticky
}

// maxCombined bounds the bytes that wait to be written: beyond it senders wait, so that a peer that
// does not read slows them down.
const maxCombined = 4 << 20

// LargeWaits is how many writes the sender of a large payload waits for before it queues a copy
// instead.
const LargeWaits = 2

// messageWriter is implemented by [Conn].  It is an interface because a method value's wrapper
// would need more stack.
type messageWriter interface {
	Write(b []byte) (n int, err error)
	WriteLarge(b, large []byte, cut int) error // writes b with large inserted at offset cut
}

// Init sets the destination.  It must be called before any other method.
func (c *Combiner) Init(to messageWriter) {
	c.to = to
	c.room.L = &c.mu
}

// Send writes b, or queues it for the goroutine that is writing.  If large is not nil, it is
// inserted into b at offset cut.
func (c *Combiner) Send(b, large []byte, cut int) error { return c.SendWith(b, large, cut, false) }

// SendWith is like Send.  If gather is set, it first yields the processor, so that one write carries
// other senders' bytes too.
func (c *Combiner) SendWith(b, large []byte, cut int, gather bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for waits := 0; c.busy && (len(c.waiting) >= maxCombined || (large != nil && waits < LargeWaits)) && c.err == nil; waits++ {
		c.room.Wait()
	}
	if c.err != nil {
		return c.err
	}
	switch {
	case c.busy && large == nil:
		c.waiting = append(c.waiting, b...)
		return nil
	case c.busy:
		c.copyLarge(b, large, cut)
		return nil
	}
	c.busy = true
	if gather && large == nil {
		c.waiting = append(c.waiting, b...)
		c.mu.Unlock()
		runtime.Gosched()
		c.mu.Lock()
	} else {
		c.writeLocked(b, large, cut)
	}
	for len(c.waiting) > 0 && c.err == nil {
		b := c.waiting
		c.waiting = c.spare[:0]
		c.writeLocked(b, nil, 0)
		c.spare = bufpool.KeepLarge(b)
		c.room.Broadcast()
	}
	c.busy = false
	c.room.Signal() // a sender of a large payload may be waiting
	return c.err
}

// copyLarge queues a copy of b with large inserted.  It is not inlined, to keep the caller's stack
// frame small.
//
//go:noinline
func (c *Combiner) copyLarge(b, large []byte, cut int) {
	c.waiting = slices.Concat(c.waiting, b[:cut], large, b[cut:])
}

func (c *Combiner) writeLocked(b, large []byte, cut int) {
	c.mu.Unlock()
	var err error
	if large == nil {
		_, err = c.to.Write(b)
	} else {
		err = c.to.WriteLarge(b, large, cut)
	}
	c.mu.Lock()
	if err != nil && c.err == nil {
		c.err = err
		c.room.Broadcast()
	}
}

// Repeat sends message periodically, on a goroutine in group, until stop is called.  After a
// write error it calls failed, and ends.
func (c *Combiner) Repeat(message []byte, every time.Duration, group *sync.WaitGroup, failed func()) (stop func()) {
	ended := make(chan struct{})
	group.Go(func() {
		ticker := time.NewTicker(every)
		defer ticker.Stop()
		for {
			select {
			case <-ticker.C:
				if c.Send(message, nil, 0) != nil {
					failed()
					return
				}
			case <-ended:
				return
			}
		}
	})
	return func() { close(ended) }
}

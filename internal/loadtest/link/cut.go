package link

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
)

// cut is a Cut that waits for a message.  It is one of p.cuts until a direction takes it.
type cut struct {
	done      chan struct{} // closed when the connection is gone
	performed bool          // the message has been cut; protected by p.mu
	withdrawn bool          // Cut has stopped waiting; protected by p.mu
}

// Cut waits for the next message, in either direction, forwards its first half (for a short message
// that is a part of the header), and resets its connection on both sides.  The reset may overtake
// data that a slow reader has not read.  The error is ctx's cause if no message came, and
// [net.ErrClosed] after Close.  It needs [Options.Frames].  Concurrent calls cut one message each.
//
// On a TLS connection it cuts the next data record instead.  Half a record cannot be decrypted, so
// the receiver gets nothing of a message that fits into one record, and only the earlier records of
// a longer one.
func (p *Proxy) Cut(ctx context.Context) error {
	if !p.opts.Frames {
		return errors.New("link: cut: messages are not known without Options.Frames")
	}
	c := &cut{done: make(chan struct{})}
	p.arm(c)
	select {
	case <-c.done:
		return nil
	case <-p.done:
		return fmt.Errorf("link: cut: %w", net.ErrClosed)
	case <-ctx.Done():
	}
	if !p.withdraw(c) {
		return nil // the message was cut before the cut could be withdrawn
	}
	return fmt.Errorf("link: cut: no message came: %w", context.Cause(ctx))
}

func (p *Proxy) arm(c *cut) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cuts = append(p.cuts, c)
	p.armed.Store(int32(len(p.cuts)))
}

// withdraw takes a cut back, unless it has been performed.
func (p *Proxy) withdraw(c *cut) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cuts = slices.DeleteFunc(p.cuts, func(other *cut) bool { return other == c })
	p.armed.Store(int32(len(p.cuts)))
	c.withdrawn = !c.performed
	return c.withdrawn
}

// takeCut removes and returns the oldest pending cut, or nil.
func (p *Proxy) takeCut() *cut {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.cuts) == 0 {
		return nil
	}
	c := p.cuts[0]
	p.cuts = p.cuts[1:]
	p.armed.Store(int32(len(p.cuts)))
	return c
}

// perform marks a cut as performed.  It returns false if the cut has been withdrawn.
func (p *Proxy) perform(c *cut) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.performed = !c.withdrawn
	return c.performed
}

// settle is called when a connection that took a cut has ended.  If the cut was neither performed
// nor withdrawn, it is queued again for the next message.
func (p *Proxy) settle(c *cut) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case c.performed:
		close(c.done)
	case !c.withdrawn:
		p.cuts = append(p.cuts, c)
		p.armed.Store(int32(len(p.cuts)))
	}
}

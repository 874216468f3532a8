package simnet

import (
	"slices"
	"syscall"
	"time"
)

// segmentBytes is the unit of flow control, and of the turns that connections take on a path.
const segmentBytes = 32 << 10

// Limits are the capacity of a network.
type Limits struct {
	Window int // unread bytes of a connection above which a write blocks
	Rate   int // bytes per second of each path; 0 is unlimited
}

// NewLimited is [New] with flow control.
func NewLimited(seed uint64, latency time.Duration, limits Limits) *Network {
	n := New(seed, latency)
	n.limits = &limits
	return n
}

// NewUnbuffered returns a network without latency on which a write blocks until it has been read.
func NewUnbuffered() *Network { return NewLimited(0, 0, Limits{}) }

// link is the bandwidth that the connections on a path share.
type link struct {
	rate  int
	free  time.Time // when it has sent all that it was given
	bytes int
}

func (n *Network) linkLocked(p Path) *link {
	if n.links[p] == nil {
		n.links[p] = &link{}
		if n.limits != nil {
			n.links[p].rate = n.limits.Rate
		}
	}
	return n.links[p]
}

// SetRate changes the bandwidth of a path.
func (n *Network) SetRate(p Path, bytesPerSecond int) {
	n.locked(func() { n.linkLocked(p).rate = bytesPerSecond })
}

// Sent returns how many bytes a path has carried.
func (n *Network) Sent(p Path) (bytes int) {
	n.locked(func() { bytes = n.linkLocked(p).bytes })
	return bytes
}

// transmitLocked puts the packets for c on its link.  They go one by one, so that a large write does
// not starve other connections.
func (c *conn) transmitLocked() {
	for l := c.net.linkLocked(c.in); len(c.unsent) > 0 && !c.transmitting; {
		p := c.unsent[0]
		c.unsent = c.unsent[1:]
		l.bytes += len(p.data)
		l.free = later(l.free, time.Now())
		if l.rate > 0 {
			l.free = l.free.Add(time.Duration(len(p.data)) * time.Second / time.Duration(l.rate))
			c.transmitting = true
			time.AfterFunc(time.Until(l.free), func() {
				c.net.locked(func() {
					c.transmitting = false
					c.transmitLocked()
				})
			})
		}
		p.due = later(p.due, l.free).Add(c.net.transitLocked(c.in))
		c.queue = append(c.queue, p)
		c.armLocked()
	}
}

// writeLocked sends data under flow control, if the network has that.
func (c *conn) writeLocked(data []byte) (n int, err error) {
	if c.net.limits == nil {
		if len(data) > 0 {
			c.sendLocked(data)
		}
		return len(data), nil
	}
	excess := func() int { return c.peer.unread - c.net.limits.Window }
	for segment := range slices.Chunk(data, segmentBytes) {
		c.sendLocked(segment)
		n += len(segment)
		if err := c.awaitLocked(func() bool { return excess() <= 0 }); err != nil {
			n -= excess()
			c.peer.retractLocked(excess())
			return n, err
		}
	}
	return n, nil
}

// awaitLocked blocks a writer until ready is true, or its write fails.
func (c *conn) awaitLocked(ready func() bool) error {
	for !ready() {
		if err := c.errLocked("write", c.writeDeadline); err != nil {
			return err
		}
		if c.peer.closed && !c.silent {
			return opError("write", syscall.EPIPE)
		}
		if c.writeDeadline.IsZero() {
			c.writable.Wait()
			continue
		}
		timer := time.AfterFunc(time.Until(c.writeDeadline), func() { c.net.locked(c.writable.Broadcast) })
		c.writable.Wait()
		timer.Stop()
	}
	return nil
}

// retractLocked takes back the last n bytes of the latest segment for c, whose write has failed.
func (c *conn) retractLocked(n int) {
	c.unread -= n
	for _, packets := range []*[]packet{&c.unsent, &c.queue} {
		for i, p := range slices.Backward(*packets) {
			if p.data == nil {
				continue
			}
			if len(p.data) > n {
				(*packets)[i].data = p.data[:len(p.data)-n]
			} else {
				*packets = slices.Delete(*packets, i, i+1)
			}
			return
		}
	}
}

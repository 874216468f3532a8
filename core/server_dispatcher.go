package core

import (
	"math/rand/v2"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/bufpool"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// turn answers requests of a connection one after the other.
type turn struct {
	*serverConn
	out         []byte      // replies that are to be written; in place of that of the connection
	pack        wire.Packer // of out
	observation observation // of the call under way

	memory []byte // of the request, if a method may have it
	taken  int    // of the client's memory, for the request
	large  []byte // belongs into out at cut: a result that is not copied
	cut    int

	known   target       // the method that was called last
	request []byte       // an ordinary request made of one in a packed message
	calls   []directCall // memory for the contexts of calls without boxing
	slab    int          // how many calls were made room for the last time
	ids     *rand.PCG
	args    expose.Decoder // of the call without boxing that is under way
	result  expose.Encoder
}

func (c *serverConn) newTurn() *turn {
	return &turn{serverConn: c, result: expose.Encoder{Replacer: c.d.replacer()}}
}

// lend lets a method have the memory of its request, unless that is nil.
func (c *turn) lend(memory []byte) { c.memory, c.args.Memory = memory, memory }

// hold makes what was taken of the client's memory for the message that was read last the turn's,
// until free is called: the connection may read on meanwhile.
func (c *turn) hold() { c.taken, c.Taken = c.Taken, 0 }

func (c *turn) free() {
	if c.taken > 0 {
		c.GiveMemory(c.taken)
		c.taken = 0
	}
}

// given reports whether the method took it.
func (c *turn) given() bool { return c.memory != nil && c.args.Memory == nil }

// aloneCalls is how many calls it takes to find out whether others call, too.
const aloneCalls = 256

// answerAll answers one request after the other, until the connection ends or must not go on.
func (c *turn) answerAll() {
	defer c.In.EndPolling() // the caller of ServeConn may go on reading
	alone := false          // no other connection has made aloneCalls meanwhile
	for calls := 1; ; calls++ {
		if alone && !c.d.draining.Load() {
			c.In.Poll() // the next call may come soon, and nobody else waits
		}
		if c.In.Buffered() == 0 && c.wait() != nil || !c.answerNext() {
			return
		}
		c.In.Calls++
		c.called = true
		if calls%aloneCalls == 0 {
			alone = c.isAlone()
		}
	}
}

// answerNext answers a request of which at least the first byte was read; false means that the
// connection is to be closed.
func (c *turn) answerNext() (goesOn bool) {
	m, err := c.ReadStarted()
	switch {
	case err == nil && c.stray != nil && c.receiveStray(m):
		goesOn = true
	case c.forwarder != nil:
		return c.forwardNext(m, err)
	case err != nil:
		c.logBad(err)
		if !c.answerUnread(err) {
			return false
		}
		goesOn = true
	default:
		r := incoming{Message: m}
		if c.find(&r); r.Flags&wire.FlagOneway != 0 {
			r.direct = false // it runs beside the connection
		}
		c.lend(c.MemoryOf(m.Payload))
		c.hold()
		goesOn = c.answer(c.ctx, &r)
		c.free()
		if c.given() {
			c.Body = nil
		}
	}
	// No reply waits if the next request may be passed on: forwardNext begins with an empty buffer.
	if len(c.out) > 0 && (!goesOn || c.large != nil || c.stray != nil || !c.HasRequest() || len(c.out) >= wire.FlushBytes) {
		if c.WriteLarge(c.out, c.large, c.cut) != nil {
			return false
		}
		c.out, c.large = bufpool.KeepLarge(c.out), nil
	}
	c.Trim()
	return goesOn
}

// begin starts to observe a call, of which nothing is known yet; nil if nobody observes.  The
// connection's memory serves one after the other.
func (c *turn) begin(received int) *observation {
	if c.d.unknown == nil {
		return nil
	}
	c.observation = observation{by: c.d.unknown, start: time.Now(), received: received}
	return &c.observation
}

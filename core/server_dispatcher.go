package core

import (
	"math/rand/v2"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/bufpool"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// dispatcher answers requests of a connection one after the other.
type dispatcher struct {
	conn        *serverConn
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

func (c *serverConn) newDispatcher() *dispatcher {
	return &dispatcher{conn: c, result: expose.Encoder{Replacer: c.daemon.replacer()}}
}

// lendMemory lets a method have the memory of its request, unless that is nil.
func (dp *dispatcher) lendMemory(memory []byte) { dp.memory, dp.args.Memory = memory, memory }

// holdQuota makes what was taken of the client's memory for the message that was read last the turn's,
// until free is called: the connection may read on meanwhile.
func (dp *dispatcher) holdQuota() { dp.taken, dp.conn.Taken = dp.conn.Taken, 0 }

func (dp *dispatcher) releaseQuota() {
	if dp.taken > 0 {
		dp.conn.GiveMemory(dp.taken)
		dp.taken = 0
	}
}

// methodKeptMemory reports whether the method took it.
func (dp *dispatcher) methodKeptMemory() bool { return dp.memory != nil && dp.args.Memory == nil }

// aloneCalls is how many calls it takes to find out whether others call, too.
const aloneCalls = 256

// answerAll answers one request after the other, until the connection ends or must not go on.
func (dp *dispatcher) answerAll() {
	defer dp.conn.In.EndPolling() // the caller of ServeConn may go on reading
	alone := false                // no other connection has made aloneCalls meanwhile
	for calls := 1; ; calls++ {
		if alone && !dp.conn.daemon.draining.Load() {
			dp.conn.In.Poll() // the next call may come soon, and nobody else waits
		}
		if dp.conn.In.Buffered() == 0 && dp.conn.wait() != nil || !dp.answerNext() {
			return
		}
		dp.conn.In.Calls++
		dp.conn.called = true
		if calls%aloneCalls == 0 {
			alone = dp.conn.isAlone()
		}
	}
}

// answerNext answers a request of which at least the first byte was read; false means that the
// connection is to be closed.
func (dp *dispatcher) answerNext() (goesOn bool) {
	m, err := dp.conn.ReadStarted()
	switch {
	case err == nil && dp.conn.undecided != nil && dp.openForwarderLate(m):
		goesOn = true
	case dp.conn.forwarder != nil:
		return dp.forwardNext(m, err)
	case err != nil:
		dp.conn.logBad(err)
		if !dp.answerUnread(err) {
			return false
		}
		goesOn = true
	default:
		r := incoming{Message: m}
		if dp.find(&r); r.Flags&wire.FlagOneway != 0 {
			r.direct = false // it runs beside the connection
		}
		dp.lendMemory(dp.conn.MemoryOf(m.Payload))
		dp.holdQuota()
		goesOn = dp.answer(dp.conn.ctx, &r)
		dp.releaseQuota()
		if dp.methodKeptMemory() {
			dp.conn.Body = nil
		}
	}
	// No reply waits if the next request may be passed on: forwardNext begins with an empty buffer.
	if len(dp.out) > 0 && (!goesOn || dp.large != nil || dp.conn.undecided != nil || !dp.conn.HasRequest() || len(dp.out) >= wire.FlushBytes) {
		if dp.conn.WriteLarge(dp.out, dp.large, dp.cut) != nil {
			return false
		}
		dp.out, dp.large = bufpool.KeepLarge(dp.out), nil
	}
	dp.conn.Trim()
	return goesOn
}

// observe starts to observe a call, of which nothing is known yet; nil if nobody observes.  The
// connection's memory serves one after the other.
func (dp *dispatcher) observe(received int) *observation {
	if dp.conn.daemon.unknown == nil {
		return nil
	}
	dp.observation = observation{by: dp.conn.daemon.unknown, start: time.Now(), received: received}
	return &dp.observation
}

package core

import (
	"math/rand/v2"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/bufpool"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// dispatcher runs requests one at a time and collects their replies.  It belongs to one goroutine:
// a plain connection has one, and a multiplexed connection has one for its leader and one for each
// [asyncCall].
type dispatcher struct {
	conn        *serverConn
	out         []byte      // replies to be written
	pack        wire.Packer // packed message at the end of out
	observation observation // measurements of the current call
	detachable  bool        // the goroutine may outlive the connection, to finish a oneway call

	memory []byte // the request's buffer, if the method may keep it
	taken  int    // bytes of the client's memory quota that the request holds
	large  []byte // uncopied result bytes, to be written at offset cut of out
	cut    int

	known   target       // the method that was called last
	request []byte       // scratch space for unpacking a packed call
	calls   []directCall // unused rest of the current slab
	slab    int          // size of the current slab
	ids     *rand.PCG
	args    expose.Decoder // arguments of the current direct call
	result  expose.Encoder
}

func (c *serverConn) newDispatcher() *dispatcher {
	return &dispatcher{conn: c, result: expose.Encoder{Replacer: c.daemon.replacer()}}
}

// lendMemory offers the request's buffer to the method, which may keep it. memory may be nil.
func (dp *dispatcher) lendMemory(memory []byte) { dp.memory, dp.args.Memory = memory, memory }

// holdQuota moves the memory quota of the latest message from the connection to dp, until
// releaseQuota, so that the connection can read on meanwhile.
func (dp *dispatcher) holdQuota() { dp.taken, dp.conn.Taken = dp.conn.Taken, 0 }

func (dp *dispatcher) releaseQuota() {
	if dp.taken > 0 {
		dp.conn.GiveMemory(dp.taken)
		dp.taken = 0
	}
}

// methodKeptMemory reports whether the method kept the buffer that lendMemory offered.
func (dp *dispatcher) methodKeptMemory() bool { return dp.memory != nil && dp.args.Memory == nil }

// aloneCalls is the number of calls between two checks of [serverConn.isAlone].
const aloneCalls = 256

// answerAll serves a plain connection until it ends.
func (dp *dispatcher) answerAll() {
	defer dp.conn.In.EndPolling() // the caller of ServeConn may go on reading
	alone := false                // no other connection was busy at the last check
	for calls := 1; ; calls++ {
		if alone && !dp.conn.isDraining() {
			dp.conn.In.Poll() // the next call may come soon, and nobody else waits
		}
		if (dp.conn.In.Buffered() == 0 && dp.conn.awaitPlain() != nil) || !dp.answerNext() {
			return
		}
		dp.conn.In.Calls++
		dp.conn.called = true
		if calls%aloneCalls == 0 {
			alone = dp.conn.isAlone()
		}
	}
}

// answerNext serves a request whose first byte has arrived.  It returns false if the connection
// must be closed.
func (dp *dispatcher) answerNext() (goesOn bool) {
	m, err := dp.conn.ReadStarted()
	if m.Flags&wire.FlagOneway != 0 && dp.conn.backlog == nil {
		dp.conn.backlog = new(onewayBacklog)
	}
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
		dp.find(&r)
		if r.Flags&wire.FlagOneway != 0 {
			r.direct = false // a oneway call runs on a worker
		}
		dp.lendMemory(dp.conn.MemoryOf(m.Payload))
		dp.holdQuota()
		dp.conn.beginWaiting(&m)
		goesOn = dp.answer(dp.conn.ctx, &r)
		dp.conn.caller.end()
		dp.releaseQuota()
		if dp.methodKeptMemory() {
			dp.conn.Body = nil
		}
	}
	// Replies are not held back if the next request may be forwarded: forwardNext needs an empty
	// buffer.
	if len(dp.out) > 0 && (!goesOn || dp.large != nil || dp.conn.undecided != nil || !dp.conn.HasRequest() || len(dp.out) >= wire.FlushBytes) {
		if dp.conn.WriteLarge(dp.out, dp.large, dp.cut) != nil {
			return false
		}
		dp.out, dp.large = bufpool.KeepLarge(dp.out), nil
	}
	dp.conn.Trim()
	return goesOn
}

// observe starts the observation of a call, or returns nil if the daemon has no Observer.  The next
// call reuses its memory.
func (dp *dispatcher) observe(received int) *observation {
	if dp.conn.daemon.unknown == nil {
		return nil
	}
	dp.observation = observation{by: dp.conn.daemon.unknown, start: time.Now(), received: received}
	return &dp.observation
}

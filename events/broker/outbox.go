package broker

import (
	"encoding/binary"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/internal/varint"
)

const (
	maxPeerEvents = 32_768 // that wait for another node
	maxPeerBytes  = 16 << 20
	maxTargets    = 500 // of an item; an event for more of them has several items
	maxURIBytes   = 512
)

// outbox holds events for another node until its link takes them. The router's lock guards it.
type outbox struct {
	wake        chan struct{} // has a token when there is something to send
	open        bool          // there is a link that sends
	runs        []outboundRun // that the link has not taken yet
	events      int           // that are not in a batch yet; those that the link has taken count, too
	bytes       int           // that they occupy
	queued      uint64        // events that were ever put here
	lost        uint64        // events dropped since the last batch
	batchNumber uint64        // number of the last batch
}

// outboundRun is a run of events and what the other node is to do with them.
type outboundRun struct {
	event   *routed
	streams bool     // give them to the streams that want them
	targets []string // URIs of callbacks to give them to
	number  uint64   // outbox.queued when it was put there

	// What appendNext has written already.
	at          int // bytes of the run's messages
	sent        int // events
	targetsSent int // targets of the next event
}

func newOutbox() outbox { return outbox{wake: make(chan struct{}, 1)} }

// put adds events for the streams of the node, or for one callback if target is not empty. What the
// router gives it one after the other for the same events becomes one outboundRun. It reports whether
// there was room.
func (o *outbox) put(e *routed, target string) bool {
	if n := len(o.runs); n == 0 || o.runs[n-1].event != e {
		if !o.open || o.events+e.count > maxPeerEvents || o.bytes+e.bytes() > maxPeerBytes {
			o.lost += uint64(e.count)
			return false
		}
		o.queued += uint64(e.count)
		o.events += e.count
		o.bytes += e.bytes()
		o.runs = append(o.runs, outboundRun{event: e, number: o.queued})
		o.signal()
	}
	last := &o.runs[len(o.runs)-1]
	if target == "" {
		last.streams = true
		return true
	}
	last.targets = append(last.targets, target)
	o.bytes += len(target)
	return true
}

func (o *outbox) signal() {
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

// clear drops what the link has not taken yet, and returns how many events that were.
func (o *outbox) clear() (n int) {
	for i := range o.runs {
		n += o.runs[i].event.count
		o.bytes -= o.runs[i].bytes()
	}
	o.runs = nil
	o.events -= n
	o.lost += uint64(n)
	return n
}

func (p *outboundRun) bytes() int {
	n := p.event.bytes()
	for _, t := range p.targets {
		n += len(t)
	}
	return n
}

// isSent reports whether appendNext has written all.
func (p *outboundRun) isSent() bool { return p.sent == p.event.count }

// The flags of an item.
const (
	itemStreams   = 1
	itemContinued = 2 // more targets of the event before
)

// appendNext encodes the next item, which is an event and up to maxTargets of its targets:
//
//	1 byte   flags
//	uvarint  count of targets, each of them: string
//	         event
func (p *outboundRun) appendNext(b []byte) []byte {
	targets := p.targets[p.targetsSent:min(p.targetsSent+maxTargets, len(p.targets))]
	var flags byte
	if p.targetsSent > 0 {
		flags = itemContinued
	} else if p.streams {
		flags = itemStreams
	}
	b = append(b, flags)
	b = binary.AppendUvarint(b, uint64(len(targets)))
	for _, t := range targets {
		b = varint.AppendBytes(b, t)
	}
	e := p.event.Event
	e.Sequence += uint64(p.sent)
	message, end := protocol.CutMessage(p.event.messages, p.at)
	e.Payload = message
	if p.targetsSent += len(targets); p.targetsSent == len(p.targets) {
		p.targetsSent, p.at = 0, end
		p.sent++
	}
	return e.Append(b)
}

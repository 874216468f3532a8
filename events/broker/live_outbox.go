package broker

import (
	"encoding/binary"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

const (
	maxPeerEvents = 32_768 // capacity of an outbox
	maxPeerBytes  = 16 << 20
	maxTargets    = 500 // limit per item; an event with more targets takes several items
	maxURIBytes   = 512
)

// outbox holds events for another node until its link takes them. The router's lock guards it.
type outbox struct {
	wake        chan struct{} // has a token when there is something to send
	open        bool          // a link is running
	runs        []outboundRun // not yet taken by the link
	events      int           // events that are in no batch yet, those that the link has taken included
	bytes       int           // their size
	queued      uint64        // total of events ever added, which serves as their position
	lost        uint64        // events dropped since the last batch
	batchNumber uint64        // number of the last batch
}

// outboundRun is a run of events, with its recipients at the other node.
type outboundRun struct {
	event   *routed
	streams bool     // deliver to the matching streams
	targets []string // URIs of the callbacks to deliver to
	number  uint64   // outbox.queued after it was added

	// Progress of appendNext.
	at          int // bytes of the run's messages
	sent        int // events
	targetsSent int // targets of the next event
}

func newOutbox() outbox { return outbox{wake: make(chan struct{}, 1)} }

// put adds events for the node's streams, or for one callback if target is not empty. Consecutive
// calls with the same run share one outboundRun. It reports whether there was room.
func (o *outbox) put(e *routed, target string, publisherWaits bool) bool {
	if n := len(o.runs); n == 0 || o.runs[n-1].event != e {
		fits := o.events+e.count <= maxPeerEvents && o.bytes+e.bytes() <= maxPeerBytes
		if publisherWaits {
			fits = o.bytes+e.bytes() <= maxBlockedBytes
		}
		if !o.open || !fits {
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

// clear drops the runs that the link has not taken yet, and returns the count of their events.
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

// isSent reports whether appendNext has encoded all events of the run.
func (p *outboundRun) isSent() bool { return p.sent == p.event.count }

// The flags of an item.
const (
	itemStreams   = 1
	itemContinued = 2 // the item has more targets for the previous event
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
	p.targetsSent += len(targets)
	if p.targetsSent == len(p.targets) {
		p.targetsSent, p.at = 0, end
		p.sent++
	}
	return e.Append(b)
}

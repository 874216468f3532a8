package broker

import "sync/atomic"

// dropReason is why an event did not reach a subscriber, or a node.
type dropReason uint8

const (
	dropFull    dropReason = iota // the subscriber's queue was full
	dropLate                      // it was a duplicate, or overtaken by a later one of its publisher
	dropGone                      // the subscriber left before it took the event
	dropFailed                    // the callback could not be called, or did not answer
	dropLink                      // the outbox for another node was full, or that node was unreachable
	dropMoved                     // another node had taken over the callback
	dropDenied                    // the ACL now denies the topic to those who subscribed the callback
	dropReasons                   // how many there are
)

// DropReasons names the elements of [Stats.Dropped].
var DropReasons = [dropReasons]string{"full", "late", "gone", "failed", "link", "moved", "denied"}

// Stats holds the counters of a [Broker] since it started, and its current gauges.
type Stats struct {
	Published          uint64              // live events that publishers sent to this node
	Forwarded          uint64              // events sent to other nodes, once for each node
	DeliveredStreams   uint64              // events that streams took
	DeliveredCallbacks uint64              // events that callbacks were called with
	Dropped            [dropReasons]uint64 // events dropped, by the reasons in DropReasons
	Redelivered        uint64              // durable events redelivered while this node was the leader
	Dead               uint64              // events that this node moved to dead-letter topics
	Lost               uint64              // unhandled events that retention or a purge dropped while it was the leader
	Streams            int                 // streams open at this node
	Callbacks          int                 // callbacks that this node owns
	Queued             int                 // events in the queues of streams and callbacks
	Peers              int                 // other nodes that are reachable
	Refused            uint64              // calls of publishers that were refused because of overload
	WaitingBytes       int                 // size of the durable events that wait for admission
}

type counters struct {
	published, forwarded, streams, callbacks, redelivered, dead, lost, refused atomic.Uint64
	dropped                                                                    [dropReasons]atomic.Uint64
}

func (c *counters) drop(reason dropReason, n int) { c.dropped[reason].Add(uint64(n)) }

// stats returns what was counted.
func (c *counters) stats() Stats {
	s := Stats{
		Published: c.published.Load(), Forwarded: c.forwarded.Load(), Redelivered: c.redelivered.Load(), Dead: c.dead.Load(), Lost: c.lost.Load(),
		DeliveredStreams: c.streams.Load(), DeliveredCallbacks: c.callbacks.Load(), Refused: c.refused.Load(),
	}
	for i := range s.Dropped {
		s.Dropped[i] = c.dropped[i].Load()
	}
	return s
}

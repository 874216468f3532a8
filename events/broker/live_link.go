package broker

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	heartbeat     = 250 * time.Millisecond
	roomPoll      = 10 * time.Millisecond // replaces heartbeat while the other node applies backpressure
	sendTimeout   = 750 * time.Millisecond
	retryPause    = 50 * time.Millisecond
	maxBatchBytes = 256 << 10 // a batch may exceed it by one event
)

// link sends the contents of an outbox to its node. It is stop-and-wait: it resends a batch until
// that is acknowledged, and only then sends the next. One goroutine uses it.
type link struct {
	peer *peer
	runs []outboundRun // taken from the outbox, but not sent yet
}

// linkBatch is a batch in flight.
type linkBatch struct {
	body   []byte
	events int
	lost   uint64 // events lost before it, as its header reports
	upTo   uint64 // outbox position of its last event, if it has any
}

func (l *link) run(ctx context.Context) {
	defer l.abandon(linkBatch{})
	for l.waitToSend(ctx) {
		b := l.pack()
		switch answer, err := l.transfer(ctx, b.body); err {
		case nil:
			l.peer.all.acknowledged(l.peer, answer, b.events, b.upTo)
		case errAbandoned:
			l.abandon(b)
		default:
			return
		}
	}
}

// errAbandoned means that a node has been unreachable for too long to keep resending a batch.
var errAbandoned = errors.New("events: batch abandoned")

// abandon counts the events of a batch as lost, although the node may have them, along with the
// runs that the link has already taken from the outbox.
func (l *link) abandon(b linkBatch) {
	r := l.peer.all.router
	r.mu.Lock()
	defer r.mu.Unlock()
	o := &l.peer.outbox
	n := b.events
	for i := range l.runs {
		left := l.runs[i].event.count - l.runs[i].sent
		n += left
		o.events -= left
		o.bytes -= l.runs[i].bytes()
	}
	l.runs = nil
	o.lost += b.lost + uint64(n)
	r.drop(dropLink, n)
}

// waitToSend returns when there is something to send or a heartbeat is due. It returns false if the
// link has ended.
func (l *link) waitToSend(ctx context.Context) bool {
	ps, p := l.peer.all, l.peer
	idle := ps.pollPeriod(heartbeat)
	ps.mu.Lock()
	if len(p.blocked) > 0 {
		idle = roomPoll
	} else if p.subscribersVersion < ps.subscribersVersion {
		idle = heartbeat // waitPropagated learns from the answer that the node has caught up
	}
	// The last reply may have shown that the node lacks the current interest.
	due := p.ackedInterest != ps.interest.version || !p.connected
	ps.mu.Unlock()
	if ctx.Err() == nil && (due || len(l.runs) > 0 || l.hasMore()) {
		return true
	}
	timer := time.NewTimer(deadline.UntilTick(idle))
	defer timer.Stop()
	select {
	case <-p.wake:
	case <-timer.C:
	case <-ctx.Done():
		return false
	}
	return true
}

func (l *link) hasMore() bool {
	l.peer.all.router.mu.Lock()
	defer l.peer.all.router.mu.Unlock()
	return len(l.peer.runs) > 0
}

// transfer sends a batch until it is acknowledged or abandoned, or the link ends. Resending is
// safe, because the receiver deduplicates by batch number.
func (l *link) transfer(ctx context.Context, body []byte) (peerAnswer, error) {
	ps := l.peer.all
	for {
		sendCtx, cancel := context.WithTimeout(ctx, sendTimeout)
		reply, err := ps.cluster.Send(sendCtx, l.peer.node, body)
		cancel()
		var answer peerAnswer
		if err == nil {
			answer, err = parsePeerAnswer(reply)
		}
		if err == nil {
			return answer, nil
		}
		abandoned := ps.failed(l.peer, err)
		if !deadline.Sleep(ctx, retryPause) {
			return peerAnswer{}, context.Cause(ctx)
		}
		if abandoned {
			return peerAnswer{}, errAbandoned
		}
	}
}

// countBytes is the space reserved for the count of items before they are encoded.
const countBytes = 3

// pack encodes the next batch, with as many events as fit.
func (l *link) pack() (b linkBatch) {
	ps := l.peer.all
	number, lost := l.take()
	b.lost = lost
	b.body = append(b.body, peerVersion)
	b.body = append(b.body, ps.id[:]...)
	b.body = binary.AppendUvarint(b.body, number)
	b.body = binary.AppendUvarint(b.body, b.lost)
	ps.mu.Lock()
	b.body = ps.interest.append(b.body, l.peer.ackedInterest)
	ps.mu.Unlock()
	start, items, done := len(b.body), 0, 0
	b.body = append(b.body, make([]byte, countBytes)...)
	for done < len(l.runs) && len(b.body)-start < maxBatchBytes {
		p := &l.runs[done]
		before := p.sent
		b.body = p.appendNext(b.body)
		items++
		b.events += p.sent - before
		if p.sent > before {
			b.upTo = p.number - uint64(p.event.count-p.sent)
		}
		if p.isSent() {
			done++
		}
	}
	protocol.PutUvarint(b.body[start:start+countBytes], uint64(items))
	l.release(done, b.events)
	return b
}

// take refills the link's runs from the outbox if it has none. It returns the number of the next
// batch, and the count of events lost since the last one.
func (l *link) take() (number, lost uint64) {
	l.peer.all.router.mu.Lock()
	defer l.peer.all.router.mu.Unlock()
	o := &l.peer.outbox
	if len(l.runs) == 0 {
		l.runs, o.runs = o.runs, l.runs
	}
	lost, o.lost = o.lost, 0
	o.batchNumber++
	return o.batchNumber, lost
}

// release frees the outbox's capacity for events that are now in a batch, and drops the first done
// runs.
func (l *link) release(done, events int) {
	l.peer.all.router.mu.Lock()
	defer l.peer.all.router.mu.Unlock()
	o := &l.peer.outbox
	o.events -= events
	for i := range l.runs[:done] {
		o.bytes -= l.runs[i].bytes()
	}
	l.runs = slices.Delete(l.runs, 0, done)
}

package broker

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/internal/deadline"
)

const (
	heartbeat     = 250 * time.Millisecond
	roomPoll      = 10 * time.Millisecond // in place of heartbeat, while the other node has publishers wait
	sendTimeout   = 750 * time.Millisecond
	retryPause    = 50 * time.Millisecond
	maxBatchBytes = 256 << 10 // and one event more
)

// link sends a node what is in its outbox, batch by batch: the next one when the one before has
// been answered, or the same one again. One goroutine uses it.
type link struct {
	peer *peer
	runs []outboundRun // taken from the outbox, but not sent yet
}

// linkBatch is a batch on its way.
type linkBatch struct {
	body   []byte
	events int
	lost   uint64 // before them, as the batch tells
	upTo   uint64 // number of the last event, if there are any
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

// errAbandoned is a batch that a node did not answer for so long that it is not worth sending any
// more.
var errAbandoned = errors.New("events: batch abandoned")

// abandon counts the events of a batch as lost, though the node may have them, and what the link
// took together with them.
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

// waitToSend returns when there is something to say, or when a sign of life is due; false if the
// link ends.
func (l *link) waitToSend(ctx context.Context) bool {
	ps, p := l.peer.all, l.peer
	idle := ps.pollPeriod(heartbeat)
	ps.mu.Lock()
	if len(p.blocked) > 0 {
		idle = roomPoll
	} else if p.subscribersVersion < ps.subscribersVersion {
		idle = heartbeat // waitPropagated learns from the answer that the node has caught up
	}
	// The answer to the last batch may have told that there is more to say.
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

// transfer sends a batch until it is answered or abandoned, or the link ends. A batch may be sent
// again, since its number tells the other node that it has it.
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

// countBytes is how many bytes the count of items has, which is not known before they are written.
const countBytes = 3

// pack makes the next batch, of the events that fit into it.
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
		if b.events += p.sent - before; p.sent > before {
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

// take gets parcels from the outbox if the link has none, the number of the next batch, and how
// many events were lost since the last one.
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

// release makes room in the outbox for events that are in a batch, the first done parcels among
// them.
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

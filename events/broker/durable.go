package broker

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/leaderwrite"
)

const (
	formatWindow = 2 * time.Second // for a new cluster to take commands about topics
	formatPoll   = 20 * time.Millisecond
)

// durable is a node's part in the topics that were created. Their events go through the log of the
// cluster, and every node has them.
type durable struct {
	*host
	arrivals arrivals
	reads    singleflight.Group // see readShared
}

// apply runs the command that a call asks for. Its number is that of the call, so that it happens
// once.
func (d *durable) apply(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	if !d.isRunning() {
		return fsm.Result{}, errNotRunning()
	}
	if info := core.CallInfoFrom(ctx); info != nil {
		number, err := leaderwrite.Of(ctx)
		if err != nil {
			return fsm.Result{}, err
		}
		c.Session, c.Sequence, c.Floor = number.Session, number.Sequence, number.Floor
		if info.Peer != nil {
			c.Actor = info.Peer.String()
		}
	}
	r, err := d.run(ctx, c)
	if c.Session != "" {
		leaderwrite.TellLeader(ctx, d.cluster.LeaderAddress())
	}
	return r, err
}

// run runs a command. The error is one for callers, who learn why the command was refused.
func (d *durable) run(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	ctx, cancel := deadline.After(ctx, applyTimeout)
	defer cancel()
	r, err := d.cluster.Apply(ctx, c)
	for waited := time.Duration(0); err == nil && r.Code == fsm.FormatNeeded && waited < formatWindow && deadline.Sleep(ctx, formatPoll); waited += formatPoll {
		r, err = d.cluster.Apply(ctx, c)
	}
	if err != nil {
		return fsm.Result{}, unavailable(err)
	}
	return r, protocol.Refusal(c.Name, r)
}

// errPurged is that of events that were purged while they were looked for.
var errPurged = errors.New("the topic has changed meanwhile")

// unavailable makes a client try another node.
func unavailable(err error) error {
	return python.ConnectionClosedError.New("event server: this node cannot answer now: %v", err)
}

// create makes a topic, or changes it. When it returns, all nodes that answer know that the events
// of the topic are durable.
func (d *durable) create(ctx context.Context, topic string, limits fsm.Limits, settings string) error {
	if _, err := d.apply(ctx, fsm.Command{Kind: fsm.KindPutTopic, Name: topic, Limits: limits, Settings: settings}); err != nil {
		return err
	}
	if _, err := d.cluster.View(ctx); err != nil { // this node may hear of it later than the leader
		return unavailable(err)
	}
	ctx, cancel := context.WithTimeout(ctx, propagationTimeout)
	defer cancel()
	var notified sync.WaitGroup
	for _, node := range d.cluster.LocalView().Nodes() {
		if node.ID == d.self {
			continue
		}
		notified.Go(func() {
			if _, err := d.cluster.Send(ctx, node.ID, []byte{catchUpRequest}); err != nil {
				d.log.Warn("events: node may not know of a topic yet", "node", node.ID, "topic", topic, "error", err)
			}
		})
	}
	notified.Wait()
	return nil
}

// catchUpRequest is the whole message that asks another node to learn all that was acknowledged. It
// stands where other messages have [peerVersion].
const catchUpRequest = 0xcc

// catchUp handles such a message.
func (d *durable) catchUp(ctx context.Context) error {
	select {
	case <-d.started: // what it learned before it began may be older
	case <-ctx.Done():
		return ctx.Err()
	}
	_, err := d.cluster.View(ctx)
	return err
}

// read returns events of a topic from a number on, as [appendStored] encodes them. If there are none
// it waits, and then returns none. Other callers may get the same bytes.
func (d *durable) read(ctx context.Context, topic string, from uint64, maxBytes int, wait time.Duration) ([]byte, error) {
	if !d.isRunning() {
		return nil, errNotRunning()
	}
	d.arrivals.expect(topic)
	defer d.arrivals.leave(topic)
	over := time.NewTimer(wait)
	defer over.Stop()
	for confirmed := false; ; {
		more := d.arrivals.next(topic)
		events, err := d.readShared(ctx, topic, from, maxBytes)
		if errors.Is(err, fsm.ErrEventsLost) { // no other node would answer otherwise
			return nil, python.ValueError.New("topic %s: event %d is lost on all nodes: restore a backup, or read or purge from a later one on", quoted(topic), from)
		}
		if err != nil {
			return nil, unavailable(err)
		}
		if len(events) > 0 || confirmed {
			return events, nil
		}
		if _, ok := d.cluster.LocalView().Topic(topic); ok {
			select {
			case <-more:
				continue
			case <-over.C:
			case <-ctx.Done():
				return nil, unavailable(ctx.Err())
			case <-d.ctx.Done():
				return nil, errNotRunning()
			}
		}
		// This node may be the one that has not heard of any.
		view, err := d.cluster.View(ctx)
		if err != nil {
			return nil, unavailable(err)
		}
		if _, ok := view.Topic(topic); !ok {
			return nil, protocol.Refusal(topic, fsm.Result{Code: fsm.UnknownTopic})
		}
		confirmed = true
	}
}

// readShared reads once for all who ask for the same events at the same time, as those do who
// have waited for them.
func (d *durable) readShared(ctx context.Context, topic string, from uint64, maxBytes int) ([]byte, error) {
	own := false
	read := func() (any, error) {
		own = true
		events, err := d.cluster.ReadEvents(ctx, topic, from, maxBytes)
		return appendStored(nil, events), err
	}
	encoded, err, _ := d.reads.Do(fmt.Sprint(from, " ", maxBytes, " ", topic), read)
	if !own && len(encoded.([]byte)) == 0 {
		encoded, err = read() // the other one may have looked too early, or given up
	}
	return encoded.([]byte), err
}

// checkCluster refuses a reader that knows events of another cluster, whose id it gives.  It may be
// empty.
func (d *durable) checkCluster(id string) error {
	own := d.cluster.LocalView().ClusterID() // empty if the node has no events yet
	if id == "" || own == "" || id == own {
		return nil
	}
	e := python.ValueError.New("this is cluster %s, and the reader was in %s", own, id)
	e.Attributes = map[string]any{protocol.CodeAttribute: int64(protocol.CodeOtherCluster)}
	return e
}

// storedEvent returns an event of the log, which has a message.
func storedEvent(topic string, e *fsm.Event) protocol.Event {
	return protocol.Event{Topic: topic, Time: time.Unix(0, e.Time), Serializer: e.Data[0], Payload: e.Data[1:]}
}

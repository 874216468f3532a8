package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/client/leaderwrite"
)

// durable serves the durable topics. Their events go through the replicated log, so every node has
// them.
type durable struct {
	*host
	arrivals    arrivals
	reads       singleflight.Group // see readShared
	recent      recentReplies
	small, bulk *gate // see admit
}

// apply runs a command on behalf of a call. The command carries the call's idempotency key, so a
// retry does not repeat it.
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

// run commits a command. Its error is a Pyro exception, ready to return to the client.
func (d *durable) run(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	ctx, cancel := deadline.After(ctx, applyTimeout)
	defer cancel()
	r, err := d.cluster.Apply(ctx, c)
	if err != nil {
		return fsm.Result{}, unavailable(err)
	}
	if r.Code == fsm.DiskFull {
		r.Text = d.fullNode(r)
	}
	return r, protocol.Refusal(c.Name, r)
}

// fullNode returns the display name of the node that made a command fail with fsm.DiskFull.
func (d *durable) fullNode(r fsm.Result) string {
	return display.NodeTitleByID(r.Text, d.cluster.LocalView().Nodes(), func(n fsm.Node) display.Node {
		return display.Node{ID: n.ID, Name: n.Name, PyroAddress: n.PyroAddress}
	})
}

// currentView is a linearizable read. Its error is a Pyro exception, ready to return to the client.
func (d *durable) currentView(ctx context.Context) (*fsm.View, error) {
	if !d.isRunning() {
		return nil, errNotRunning()
	}
	view, err := d.cluster.View(ctx)
	if err != nil {
		return nil, unavailable(err)
	}
	return view, nil
}

// errPurged means that events were purged during a search.
var errPurged = errors.New("the topic has changed meanwhile")

// unavailable returns the exception that makes a client fail over.
func unavailable(err error) error {
	return python.ConnectionClosedError.New("event server: this node cannot answer now: %v", err)
}

// readRequest says which events to read.
type readRequest struct {
	topic    string
	from     uint64
	maxBytes int
	letters  bool // include the details of dead letters
}

// read returns the events of a topic from an offset on, encoded by [appendStored]. If there are
// none, it waits for one, and returns none after wait. Concurrent callers may share the result.
func (d *durable) read(ctx context.Context, q readRequest, wait time.Duration) ([]byte, error) {
	topic := q.topic
	if !d.isRunning() {
		return nil, errNotRunning()
	}
	d.arrivals.expect(topic)
	defer d.arrivals.leave(topic)
	over := time.NewTimer(wait)
	defer over.Stop()
	for confirmed := false; ; {
		more := d.arrivals.next(topic)
		events, err := d.readShared(ctx, q)
		if errors.Is(err, fsm.ErrEventsLost) { // failing over to another node would not help
			return nil, python.ValueError.New("topic %s: event %d is lost on all nodes: restore a backup, or read or purge from a later one on", quoted(topic), q.from)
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
		// This node may lag: confirm with a linearizable read that there is nothing.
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

// readShared coalesces concurrent reads of the same events, as when a new event wakes many readers.
// A large reply also serves the readers that come a little later.
func (d *durable) readShared(ctx context.Context, q readRequest) ([]byte, error) {
	t, _ := d.cluster.LocalView().Topic(q.topic)
	if encoded := d.recent.find(q, &t); encoded != nil {
		return encoded, nil
	}
	own := false
	read := func() (any, error) {
		own = true
		events, err := d.cluster.ReadEvents(ctx, q.topic, q.from, q.maxBytes)
		if !q.letters {
			events = withoutLetters(events)
		}
		encoded := appendStored(nil, events)
		if err == nil && t.Created != 0 && len(encoded) >= minRecentBytes {
			d.recent.add(&recentReply{q, t.Created, events[len(events)-1].Number, encoded})
		}
		return encoded, err
	}
	encoded, err, _ := d.reads.Do(fmt.Sprint(q.from, " ", q.maxBytes, " ", q.letters, " ", q.topic), read)
	if !own && len(encoded.([]byte)) == 0 {
		encoded, err = read() // the shared read may have started too early, or been canceled
	}
	return encoded.([]byte), err
}

// checkCluster rejects a reader that expects another cluster id. An empty id matches any.
func (d *durable) checkCluster(id string) error {
	if !d.isRunning() {
		return errNotRunning()
	}
	own := d.cluster.LocalView().ClusterID() // empty if the node has no events yet
	if id == "" || own == "" || id == own {
		return nil
	}
	e := python.ValueError.New("this is cluster %s, and the reader was in %s", own, id)
	e.Attributes = map[string]any{protocol.CodeAttribute: int64(protocol.CodeOtherCluster)}
	return e
}

// storedEvent converts an event of the log. Its Data must not be empty.
func storedEvent(topic string, e *fsm.Event) protocol.Event {
	return protocol.Event{Topic: topic, Time: time.Unix(0, e.Time), Serializer: e.Data[0], Payload: e.Data[1:]}
}

// checkCreated rejects a client whose topic was removed and created again. The argument created is
// [fsm.Topic].Created of the topic that the client expects, or zero to match any.
func (d *durable) checkCreated(topic string, created uint64) error {
	if created == 0 || !d.isRunning() {
		return nil
	}
	if t, _ := d.cluster.LocalView().Topic(topic); t.Created <= created {
		return nil
	}
	e := python.ValueError.New("topic %s was removed, and created anew since", quoted(topic))
	e.Attributes = map[string]any{protocol.CodeAttribute: int64(fsm.UnknownTopic)}
	return e
}

package broker

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// create creates a topic if it is missing. It refuses to change the limits of an existing one, because a
// lower limit drops unhandled jobs, and a lost one fills the disks.
func (d *durable) create(ctx context.Context, topic string, limits fsm.Limits, settings string) error {
	if isNew, err := d.createIfMissing(ctx, topic, limits, settings); isNew || err != nil {
		return err
	}
	t, exists := d.cluster.LocalView().Topic(topic)
	hasLimits := limits != fsm.Limits{}
	switch {
	case !exists: // it has been removed since
		return nil
	case hasLimits && limits != t.Limits:
		return cmp.Or(d.checkRetention(ctx, topic, limits, settings), otherLimits(topic, t.Limits, limits))
	case hasLimits || settings != protocol.ObjectLog:
		// Only a replica removes the limits that it finds, since they would drop the state of its object.
		limits = t.Limits
	}
	settings = cmp.Or(settings, t.Settings)
	if limits == t.Limits && settings == t.Settings {
		return nil
	}
	return d.replace(ctx, topic, limits, settings)
}

// replace creates a topic, or replaces its limits and settings.
func (d *durable) replace(ctx context.Context, topic string, limits fsm.Limits, settings string) error {
	if err := d.checkRetention(ctx, topic, limits, settings); err != nil {
		return err
	}
	if _, err := d.apply(ctx, fsm.Command{Kind: fsm.KindPutTopic, Name: topic, Limits: limits, Settings: settings}); err != nil {
		return err
	}
	return d.announce(ctx, topic)
}

// otherLimits returns the exception with [protocol.CodeOtherLimits].
func otherLimits(topic string, has, wanted fsm.Limits) error {
	e := python.ValueError.New("topic %s exists with other limits: it has %s, and you have asked for %s. "+
		"To keep its limits, leave yours out. To replace them, use create_topic(..., replace=True), \"events create --replace\", or ReplaceTopicOptions in Go",
		quoted(topic), describeLimits(has), describeLimits(wanted))
	e.Attributes = map[string]any{protocol.CodeAttribute: int64(protocol.CodeOtherLimits)}
	return e
}

func describeLimits(l fsm.Limits) string {
	var parts []string
	if l.Age > 0 {
		parts = append(parts, fmt.Sprintf("a retention of %s seconds", strconv.FormatFloat(l.Age.Seconds(), 'f', -1, 64)))
	}
	if l.Bytes > 0 {
		parts = append(parts, fmt.Sprintf("at most %d bytes", l.Bytes))
	}
	if l.Events > 0 {
		parts = append(parts, fmt.Sprintf("at most %d events", l.Events))
	}
	return cmp.Or(strings.Join(parts, " with "), "no limits")
}

// createIfMissing creates a topic on its first use, and reports whether it was missing.
func (d *durable) createIfMissing(ctx context.Context, topic string, limits fsm.Limits, settings string) (bool, error) {
	view, err := d.currentView(ctx)
	if err != nil {
		return false, err
	}
	if _, exists := view.Topic(topic); exists {
		return false, d.announce(ctx, topic)
	}
	r, err := d.apply(ctx, fsm.Command{Kind: fsm.KindAddTopic, Name: topic, Limits: limits, Settings: settings})
	if err != nil {
		return false, err
	}
	return r.Count > 0, d.announce(ctx, topic)
}

// announce returns when every reachable node knows that a topic is durable, so that none treats its
// events as live ones.
func (d *durable) announce(ctx context.Context, topic string) error {
	if _, err := d.cluster.View(ctx); err != nil { // this node may lag behind the leader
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

// catchUpRequest is a one-byte message that asks a node to catch up with the committed log. Other
// messages have [peerVersion] in that byte.
const catchUpRequest = 0xcc

// catchUp handles a catchUpRequest.
func (d *durable) catchUp(ctx context.Context) error {
	select {
	case <-d.started: // d.cluster is set by now
	case <-ctx.Done():
		return ctx.Err()
	}
	_, err := d.cluster.View(ctx)
	return err
}

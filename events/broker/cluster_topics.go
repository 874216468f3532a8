package broker

import (
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// clusterChanges publishes changes of the replicated state on the cluster's own topics. Every node
// derives these events from its log, for its own subscribers.
type clusterChanges struct {
	*router
	queue chan []fsm.Change
}

func newClusterChanges(r *router) *clusterChanges {
	return &clusterChanges{r, make(chan []fsm.Change, 1024)}
}

// add queues the changes of a log entry without blocking. If the queue overflows, subscribers are
// told of a gap.
func (c *clusterChanges) add(changes []fsm.Change) {
	select {
	case c.queue <- changes:
	default:
		select {
		case <-c.queue:
		default:
		}
		select {
		case c.queue <- []fsm.Change{{Kind: fsm.ChangeRestored}}:
		default:
		}
	}
}

func (c *clusterChanges) follow() {
	var revision, n uint64
	for {
		select {
		case changes := <-c.queue:
			for _, change := range changes {
				if change.Revision != revision {
					revision, n = change.Revision, 0
				}
				c.publish(change, revision*changesPerRevision+n)
				n = min(n+1, changesPerRevision-1)
			}
		case <-c.ctx.Done():
			return
		}
	}
}

func (c *clusterChanges) publish(change fsm.Change, sequence uint64) {
	if change.Kind == fsm.ChangeRestored {
		c.missed()
		return
	}
	c.router.mu.Lock()
	defer c.router.mu.Unlock()
	if !c.hasSubscribersLocked(protocol.TopicName) && !c.hasSubscribersLocked(protocol.TopicMember) {
		return // check before describe, because a log entry may have thousands of changes
	}
	topic, message := describe(change)
	if topic == "" || !c.hasSubscribersLocked(topic) {
		return
	}
	s, _ := python.SerializerByName(protocol.DefaultSerializer)
	payload, err := s.AppendValue(nil, message)
	if err != nil {
		c.log.Error("events: change of the cluster", "topic", topic, "error", err)
		return
	}
	e := newRouted(protocol.Event{Topic: topic, Time: time.Unix(0, change.Time), Publisher: clusterPublisher(c.cluster.LocalView()), Sequence: sequence, Serializer: s.ID(), Payload: payload})
	e.revision = change.Revision
	c.routeLocked(e, nil)
}

// missed reports a gap to the subscribers of the cluster's topics.
func (c *clusterChanges) missed() {
	l := loss{gap: "this node took over the state as a whole"}
	c.router.mu.Lock()
	defer c.router.mu.Unlock()
	for _, topic := range []string{protocol.TopicName, protocol.TopicMember} {
		c.missTopicLocked(topic, l)
	}
}

// describe returns the topic and the message for a change. The topic is empty for a change that is
// not published.
func describe(c fsm.Change) (topic string, message python.Dict) {
	name := func(action, uri string, tags []string) (string, python.Dict) {
		return protocol.TopicName, python.Dict{{Key: "action", Value: action}, {Key: "name", Value: c.Name}, {Key: "uri", Value: uri},
			{Key: "tags", Value: protocol.List(tags)}, {Key: "revision", Value: c.Revision}}
	}
	member := func(action string, m *fsm.Member) (string, python.Dict) {
		return protocol.TopicMember, python.Dict{{Key: "action", Value: action}, {Key: "group", Value: c.Name}, {Key: "member", Value: m.ID},
			{Key: "uri", Value: m.URI}, {Key: "reason", Value: m.Reason}, {Key: "revision", Value: c.Revision}}
	}
	node := func(action string) (string, python.Dict) {
		return protocol.TopicMember, python.Dict{{Key: "action", Value: action}, {Key: "node", Value: c.Node.ID}, {Key: "name", Value: c.Node.Name}, {Key: "address", Value: c.Node.PyroAddress},
			{Key: "revision", Value: c.Revision}}
	}
	switch c.Kind {
	case fsm.ChangeNameSet:
		return name("registered", c.Entry.URI, c.Entry.Tags)
	case fsm.ChangeNameTags:
		return name("tagged", "", c.Entry.Tags)
	case fsm.ChangeNameRemoved:
		return name("removed", "", nil)
	case fsm.ChangeMemberJoined:
		return member("joined", c.Member)
	case fsm.ChangeMemberLeft:
		return member("left", c.OldMember)
	case fsm.ChangeMemberHealth:
		if c.Member.Health == fsm.Suspect {
			return member("suspected", c.Member)
		}
		return member("alive", c.Member)
	case fsm.ChangeNodeSet:
		return node("node joined")
	case fsm.ChangeNodeRemoved:
		return node("node removed")
	}
	return "", nil
}

const changesPerRevision = 1 << 16

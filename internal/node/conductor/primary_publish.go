package conductor

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topicrules"
)

// The protocol by which calls publish, between the nodes and a server of the Python package.  The leader
// offers it in the handshake, as "outbox", with the methods that the definition treats as read-only.
//
//	may_publish(name, token, topic)       is a method of any node, which the server calls before the first
//	                                      event for a topic.  It checks the topic and the server's permission,
//	                                      makes the leader remember this grant, and returns the room
//	pc_get_state("begin", room, topics)   begins a batch with the grants that still hold, if there are any.
//	                                      So a server rarely has to ask, and yet never relies on an old answer
//	pc_get_state()                        ends a batch.  It returns [result, events, notes] in place of its
//	                                      result, if there are events, or if the notes have changed
//
// The room is the number of bytes that the outbox still takes.  An event is (topic, id, key, data), and may
// have a delay in seconds as its fifth element.  The server passes each delay to may_publish first, as a fourth
// argument, because nothing refuses it after the commit.

// maxGrants bounds the topics that a batch begins with.  Beyond it, the server has to ask again.
const maxGrants = 256

// grantRequest is the payload of requestGrant.
type grantRequest struct {
	Token string
	Topic string // the server's spelling, not case-folded
	Who   string
}

func (s *Service) callMayPublish(ctx context.Context, args []any) (any, error) {
	name, view, _, err := s.objectFor(ctx, registerAction, args[0])
	if err != nil {
		return nil, err
	}
	var g grantRequest
	if python.Convert(&g.Token, args[1]) != nil || python.Convert(&g.Topic, args[2]) != nil {
		return nil, python.TypeError.New("want a token and a topic, as strings")
	}
	guard, ok := s.opts.Guard.(identities)
	if !ok {
		return nil, python.RuntimeError.New("the guard of this node cannot check the permissions of events that wait")
	}
	if err := topic.Check(g.Topic); err != nil {
		return nil, python.ValueError.New("%v", err)
	}
	folded := topic.Fold(g.Topic)
	if err := s.opts.Guard.Check(ctx, publishAction, folded); err != nil {
		return nil, err
	}
	t, exists := view.Topic(folded)
	if !exists {
		return nil, python.ValueError.New("%s is no durable topic, and a call can publish to no other: create it first, with create_topic", topic.Quote(g.Topic))
	}
	if err := checkDelay(view, &t, args[3]); err != nil {
		return nil, err
	}
	g.Who = guard.Who(ctx)
	request, err := json.Marshal(g)
	if err != nil {
		return nil, err
	}
	room, err := s.callLeader(ctx, &leaderRequest{kind: requestGrant, object: name, request: request})
	if err != nil {
		return nil, asException(err)
	}
	return strconv.Atoi(string(room))
}

// checkDelay returns the exception for a delay that a topic does not take now.
func checkDelay(view *fsm.View, t *fsm.Topic, seconds any) error {
	delay, ok := delayOf(seconds)
	switch {
	case !ok:
		return python.ValueError.New("delay: got %v, want 0 to %.0f seconds", seconds, topicrules.MaxDelay.Seconds())
	case delay == 0:
		return nil
	}
	r := t.CheckDelays(max(time.Now().UnixNano(), view.Time()), 1, delay)
	if r.Code == fsm.OK {
		return nil
	}
	reason := topicrules.TooManyDelayed(r.Text, fsm.MaxDelayed)
	if r.Code == fsm.DelayTooLong {
		reason = topicrules.DelayTooLong(r.Text)
	}
	e := python.ValueError.New("topic %s: %s", topic.Quote(t.Name), reason)
	e.Attributes = map[string]any{"code": int64(r.Code)} // the event service sets the same attribute
	return e
}

// delayOf converts a number of seconds, and reports whether that is a valid delay.
func delayOf(value any) (delay time.Duration, ok bool) {
	var seconds float64
	err := python.Convert(&seconds, value)
	ok = err == nil && seconds >= 0 && seconds <= topicrules.MaxDelay.Seconds()
	return time.Duration(seconds * float64(time.Second)), ok
}

// grant serves requestGrant.
func (p *primary) grant(request []byte) ([]byte, error) {
	var g grantRequest
	if err := json.Unmarshal(request, &g); err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	isMember := false
	for _, m := range slices.Concat(p.members, p.leavers) { // a primary that is leaving still finishes its batch
		if m.kind().hasToken(g.Token) {
			m.grants[g.Topic] = g.Who
			isMember = true
		}
	}
	if !isMember {
		return nil, python.PyroError.New("this server is no member of %s", p.object)
	}
	room := outboxRoom(p.cluster.LocalView(), p.outbox())
	return []byte(strconv.Itoa(room)), nil
}

// beginRequest revokes the grants of a member that no longer hold, and returns the request that begins a
// batch with the others.  It returns nil if there are none.
func (p *primary) beginRequest(m *primaryMember) (*pipeline.Request, error) {
	p.mu.Lock()
	if len(m.grants) > maxGrants {
		clear(m.grants)
	}
	grants := maps.Clone(m.grants)
	p.mu.Unlock()
	if len(grants) == 0 {
		return nil, nil
	}
	view := p.cluster.LocalView()
	topics := []any{}
	for name, who := range grants {
		if p.obstacleTo(p.ctx, view, topic.Fold(name), who) == nil {
			topics = append(topics, name)
			continue
		}
		p.mu.Lock()
		delete(m.grants, name)
		p.mu.Unlock()
	}
	return pipeline.NewRequest(joinedGet, "begin", outboxRoom(view, p.outbox()), topics)
}

// batchReport is what a server of the package returns at the end of a batch, beside the state.
type batchReport struct {
	events []publication
	notes  []string
}

var errMalformedReport = errors.New("conductor: the member has returned malformed events")

// reportIn takes the report out of the reply to a [deltaRequest], and returns the reply that a server
// without a report would have sent.  The report is nil if there is none.
func (p *primary) reportIn(m *primaryMember, reply *pipeline.Reply) (*batchReport, *pipeline.Reply, error) {
	payload, _ := reply.Payload()
	isList := len(payload) > 0 && payload[0]&^marshalRefFlag == '['
	if !isList {
		return nil, reply, nil
	}
	value, err := reply.Value()
	items, _ := python.Sequence(value)
	if err != nil || len(items) < 3 {
		return nil, nil, errors.Join(errMalformedReport, err)
	}
	report := &batchReport{notes: parseNotes(items[2])}
	if report.events, err = p.parseEvents(m, items[1]); err != nil {
		return nil, nil, err
	}
	if payload, err = (python.Marshal{}).AppendValue(nil, items[0]); err != nil {
		return nil, nil, err
	}
	reply, err = pipeline.NewReply(payload)
	return report, reply, err
}

// The size limits of an event, which match those of the event broker.
const (
	maxEventBytes     = 1<<20 + 1<<10 + 1 // includes one byte for the serializer ID
	maxEventTextBytes = 255
)

// parseEvents checks the events of a report.  A server can publish only what it has a grant for.
func (p *primary) parseEvents(m *primaryMember, value any) ([]publication, error) {
	items, ok := python.Sequence(value)
	if !ok {
		return nil, errMalformedReport
	}
	p.mu.Lock()
	grants := maps.Clone(m.grants)
	p.mu.Unlock()
	events := make([]publication, len(items))
	for i, item := range items {
		name, event, ok := parseEvent(item)
		if !ok {
			return nil, errMalformedReport
		}
		who, granted := grants[name]
		if !granted {
			return nil, unsavable(joinedGet, "the server has published to %s without asking the nodes", topic.Quote(name))
		}
		events[i] = publication{topic: topic.Fold(name), who: who, event: event}
	}
	return events, nil
}

func parseEvent(value any) (topic string, e fsm.NewEvent, ok bool) {
	fields, _ := python.Sequence(value)
	if len(fields) != 4 && len(fields) != 5 {
		return "", e, false
	}
	if len(fields) == 5 {
		if e.Delay, ok = delayOf(fields[4]); !ok {
			return "", e, false
		}
	}
	err := errors.Join(python.Convert(&topic, fields[0]), python.Convert(&e.ID, fields[1]), python.Convert(&e.Key, fields[2]))
	e.Data, _ = fields[3].([]byte)
	if err != nil || len(e.Data) == 0 {
		return "", e, false
	}
	_, isKnown := python.SerializerByID(e.Data[0])
	isWithinLimits := len(e.Data) <= maxEventBytes && max(len(e.ID), len(e.Key)) <= maxEventTextBytes
	return topic, e, isKnown && isWithinLimits
}

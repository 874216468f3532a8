package broker

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// serializerOf returns the serializer of a call, so that tuples, sets and so on arrive as what they
// are.
func serializerOf(ctx context.Context) (python.Serializer, error) {
	name := protocol.DefaultSerializer
	if info := core.CallInfoFrom(ctx); info != nil {
		name = info.Serializer
	}
	s, ok := python.SerializerByName(name)
	if !ok {
		return nil, python.ValueError.New("unknown serializer %q", name)
	}
	return s, nil
}

// textList takes one string, or several in a list, tuple or set.
func textList(what string, v any) ([]string, error) {
	if text, ok := v.(string); ok {
		return []string{text}, nil
	}
	items, isList := python.Sequence(v)
	if len(items) > maxSubjects {
		return nil, python.ValueError.New("%d %s: want at most %d", len(items), what, maxSubjects)
	}
	list, ok := python.Texts(items)
	if !isList || !ok {
		return nil, python.TypeError.New("%s: want a string or a list of strings", what)
	}
	return list, nil
}

// subscriberOf takes a proxy, a URI or its text: that is the subscriber's identity.
func subscriberOf(v any) (fsm.Subscriber, error) {
	var sub fsm.Subscriber
	var uri python.URI
	switch v := v.(type) {
	case python.ProxyState:
		uri, sub.Serializer = v.URI, v.Serializer
	case python.URI:
		uri = v
	case string:
		var err error
		if uri, err = python.ParseURI(v); err != nil {
			return sub, valueError(err)
		}
	default:
		return sub, python.TypeError.New("subscriber: want a proxy, or pass an object that is registered in a daemon")
	}
	if uri.Protocol != "PYRO" || uri.Socket != "" {
		return sub, python.ValueError.New("subscriber %s: want PYRO:object@host:port, which all nodes can reach", uri)
	}
	if _, ok := python.SerializerByName(sub.Serializer); !ok {
		sub.Serializer = "" // a Python that prefers one that is not known here has others, too
	}
	if sub.URI = uri.String(); len(sub.URI) > maxURIBytes {
		return sub, python.ValueError.New("subscriber's URI has %d bytes: want at most %d", len(sub.URI), maxURIBytes)
	}
	return sub, nil
}

// limitsOf checks a policy and the size of a queue; None stands for the defaults.
func limitsOf(policy, queue any) (protocol.Policy, int, error) {
	text, ok := policy.(string)
	if !ok && policy != nil {
		return "", 0, python.TypeError.New("policy: want a string")
	}
	p, err := protocol.ParsePolicy(text)
	if err != nil {
		return "", 0, valueError(err)
	}
	n, ok := queue.(int64)
	if !ok && queue != nil {
		return "", 0, python.TypeError.New("queue: want a number of events")
	}
	size, err := protocol.CheckQueue(int(min(max(n, -1), protocol.MaxQueue+1)))
	if err != nil {
		return "", 0, valueError(err)
	}
	return p, size, nil
}

// valueError is what a caller gets for a value that is not taken.
func valueError(err error) error {
	if e, ok := errors.AsType[*python.Exception](err); ok {
		return e
	}
	return python.ValueError.New("%v", err)
}

// topicOf returns the name that the state has for a topic.
func topicOf(arg any) (string, error) {
	topic, ok := arg.(string)
	if !ok {
		return "", python.TypeError.New("topic: want a string")
	}
	if err := checkTopic(topic); err != nil {
		return "", valueError(err)
	}
	return foldTopic(topic), nil
}

// countOf returns a number that is not negative.
func countOf(name string, arg any) (uint64, error) {
	n, ok := arg.(int64)
	if !ok || n < 0 {
		return 0, python.ValueError.New("%s: got %v, want a number from 0", name, arg)
	}
	return uint64(n), nil
}

// secondsOf returns a time that is given in seconds.
func secondsOf(name string, arg any) (time.Duration, error) {
	s, ok := arg.(float64)
	if n, isInt := arg.(int64); isInt {
		s, ok = float64(n), true
	}
	if !ok || !(s >= 0 && s < float64(math.MaxInt64)/1e9) {
		return 0, python.ValueError.New("%s: got %v, want seconds", name, arg)
	}
	return time.Duration(s * 1e9), nil
}

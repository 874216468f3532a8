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

// serializerOf returns the serializer of the current call. Messages stay in it, so that tuples,
// sets and the like keep their types.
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

// textList parses one string, or a list, tuple or set of them.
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

// subscriberOf parses a proxy, a URI or the text of one. The URI is the subscriber's identity.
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
		sub.Serializer = "" // unknown here; every Python client also supports others
	}
	sub.URI = uri.String()
	if len(sub.URI) > maxURIBytes {
		return sub, python.ValueError.New("subscriber's URI has %d bytes: want at most %d", len(sub.URI), maxURIBytes)
	}
	return sub, nil
}

// limitsOf parses a policy and a queue capacity. None stands for the defaults.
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

// valueError converts an error about an argument into a Pyro exception.
func valueError(err error) error {
	if e, ok := errors.AsType[*python.Exception](err); ok {
		return e
	}
	return python.ValueError.New("%v", err)
}

// topicOf validates a topic argument, and returns it case-folded, as the state stores it.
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

// countOf parses a non-negative integer argument.
func countOf(name string, arg any) (uint64, error) {
	n, ok := arg.(int64)
	if !ok || n < 0 {
		return 0, python.ValueError.New("%s: got %v, want a number from 0", name, arg)
	}
	return uint64(n), nil
}

// secondsOf parses a duration that is given in seconds.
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

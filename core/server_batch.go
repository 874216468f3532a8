package core

import (
	"reflect"

	"github.com/pyro-cluster/pyro-cluster/core/internal/iterator"
	"github.com/pyro-cluster/pyro-cluster/core/internal/traceback"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

// runBatch runs calls until one fails, and makes its exception the last result.  An unknown method
// fails the whole batch (Pyro5 server.py, handleRequest).  So does [Unavailable], if no earlier call
// has run.
func (o *object) runBatch(call *servedCall, calls []any) (any, error) {
	results := make([]any, 0, len(calls))
	for len(calls) > 0 {
		m, err := o.batched(calls[0])
		if err != nil {
			return nil, err
		}
		call.info.Method = m.Name
		more, err := m.RunBatched(&batchedCall{call, len(results)}, calls)
		for _, result := range more {
			if iterator.Is(reflect.TypeOf(result)) {
				return nil, python.TypeError.New("%s() returns an iterator: item streams are not supported in batches", m.Name)
			}
		}
		results = append(results, more...)
		if _, isUnavailable := errcode.AsUnavailable(err); isUnavailable && len(results) == 0 {
			return nil, err
		}
		if err != nil {
			if call.conn != nil {
				call.conn.daemon.callFailed(call, err)
				call.conn.daemon.logPanic(call, err)
			}
			raised := traceback.Exception(errcode.OfMethod(err), m.Place()...)
			wrapped := python.ClassDict{Class: python.BatchExceptionClass, Attrs: map[string]any{"exception": raised}}
			return append(results, wrapped), nil
		}
		calls = calls[len(more):]
	}
	return results, nil
}

// batched returns the method of a call in a batch.
func (o *object) batched(item any) (*method, error) {
	name, err := batchedName(item)
	if err != nil {
		return nil, err
	}
	return o.method(name)
}

func batchedName(item any) (string, error) {
	parts, _ := python.Sequence(item)
	if len(parts) != 3 {
		return "", python.ValueError.New("a call in a batch is (method, args, kwargs), got %s of %d", python.TypeName(item), len(parts))
	}
	name, ok := parts[0].(string)
	if !ok {
		return "", python.TypeError.New("attribute name must be string, not '%s'", python.TypeName(parts[0]))
	}
	return name, nil
}

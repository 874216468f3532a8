package conductor

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// maxProbedBytes bounds the states that [probe] varies.  A percall class always has the state of a
// new instance, which is small.  Servers that are added later are not probed.
const maxProbedBytes = 4 << 10

// probe returns an error if a member forgets its state between calls, or if two members are the
// same object.  Pyro reveals neither, so each member is briefly set to a slightly different state,
// and then back to the real one, which must be in the log already.  A batch call, which runs on one
// instance in every instance mode, shows whether the class accepts the variation; if not, the probe
// is inconclusive.
func probe(d *Definition, inspections []*inspection, state *pipeline.Reply) error {
	if len(state.Message) > maxProbedBytes {
		return nil
	}
	value, err := state.Value()
	if err != nil {
		return nil
	}
	given := make([]any, len(inspections)) // each member's state after its variation; nil if the class did not accept it
	for i, x := range inspections {
		varied, ok := vary(value, int64(i+1))
		if !ok || x.err != nil || !x.kind().needsProbe() {
			continue
		}
		batch, err := pipeline.NewBatch(python.Request{Method: d.Set, Args: []any{varied}}, python.Request{Method: d.Get})
		if err != nil {
			continue
		}
		defer x.give(d.Set, state) // if this fails, the engine sets the state, and reports the error
		results, _ := python.Sequence(valueOf(x.send(batch)))
		if len(results) == 2 && !reflect.DeepEqual(results[1], valueOf(x.state, nil)) {
			given[i] = results[1]
		}
	}
	for i, x := range inspections {
		if given[i] == nil {
			continue
		}
		now := valueOf(x.invoke(d.Get))
		switch j := slices.IndexFunc(given, func(g any) bool { return g != nil && reflect.DeepEqual(g, now) }); {
		case reflect.DeepEqual(now, given[i]):
		case j >= 0:
			return fmt.Errorf("members %s and %s are the same object: list each server once", x.uri, inspections[j].uri)
		case reflect.DeepEqual(now, valueOf(x.state, nil)):
			return fmt.Errorf(`member %s forgets its state after each call: use the instance mode "single", not "percall"`, x.uri)
		}
	}
	return nil
}

// valueOf returns the result of a call, or nil if it has failed.
func valueOf(reply *pipeline.Reply, err error) any {
	if err != nil {
		return nil
	}
	v, _ := reply.Value()
	return v
}

// vary returns a copy of a state in which the first number is n higher, or an empty container has
// an item.  It leaves texts and bytes alone, which may be encodings.
func vary(v any, n int64) (any, bool) {
	varyItem := func(items []any) ([]any, bool) {
		for i, item := range items {
			if varied, ok := vary(item, n); ok {
				return slices.Replace(slices.Clone(items), i, i+1, varied), true
			}
		}
		return nil, false
	}
	switch v := v.(type) {
	case nil:
		return n, true
	case int64:
		return v + n, true
	case float64:
		return v + float64(n), true
	case python.Set:
		return append(slices.Clone(v), n), true
	case python.Tuple:
		items, ok := varyItem(v)
		return python.Tuple(items), ok
	case []any:
		if len(v) == 0 {
			return []any{n}, true
		}
		return varyItem(v)
	case map[string]any:
		var d python.Dict
		for key, value := range v {
			d = append(d, python.Pair{Key: key, Value: value})
		}
		return vary(d, n)
	case python.Dict:
		if len(v) == 0 {
			return python.Dict{{Key: "pyro-cluster-probe", Value: n}}, true
		}
		for i, p := range v {
			if varied, ok := vary(p.Value, n); ok {
				return slices.Replace(slices.Clone(v), i, i+1, python.Pair{Key: p.Key, Value: varied}), true
			}
		}
	}
	return nil, false
}

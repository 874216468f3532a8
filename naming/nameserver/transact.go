package nameserver

import (
	"context"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

func (s *Server) transactMethods() []expose.Method {
	params := []expose.Param{{Name: "conditions"}, {Name: "steps"}, {Name: "lease", Optional: true}}
	return []expose.Method{{Name: "transact", Params: params, Func: s.transact}}
}

// transact applies all steps if all conditions hold, and returns the revision.  A condition is
// ("name", name, revision) or ("lock", name, fencing token), where 0 means that it does not exist.
// A step is the name of a method and its arguments: register(name, uri, metadata), remove(name) or
// set_metadata(name, metadata).
func (s *Server) transact(ctx context.Context, args []any) (any, error) {
	c := fsm.Command{Kind: fsm.KindTransact}
	conditions, err := listArg("conditions", args[0])
	if err != nil {
		return nil, err
	}
	for _, v := range conditions {
		condition, err := conditionArg(v)
		if err != nil {
			return nil, err
		}
		c.Conditions = append(c.Conditions, condition)
	}
	steps, err := listArg("steps", args[1])
	if err != nil {
		return nil, err
	}
	for _, v := range steps {
		step, err := stepArg(v)
		if err != nil {
			return nil, err
		}
		c.Steps = append(c.Steps, step)
	}
	if c.Lease.ID, err = optionalLease(args[2]); err != nil {
		return nil, err
	}
	r, err := s.apply(ctx, c)
	switch {
	case err != nil:
		return nil, err
	case r.Code == fsm.ConditionFailed:
		return nil, errcode.ConditionFailed.New("%s has changed", c.Conditions[r.Count].Name)
	case r.Code == fsm.UnknownName:
		return nil, unknownName(c.Steps[r.Count].Name)
	case r.Code != fsm.OK:
		return nil, s.refused(ctx, fsm.Registration{Name: c.Steps[r.Count].Name, Tags: c.Steps[r.Count].Tags})
	}
	return r.Revision, nil
}

func conditionArg(v any) (fsm.Condition, error) {
	parts, err := listArg("a condition", v)
	if err != nil {
		return fsm.Condition{}, err
	}
	if len(parts) != 3 || (parts[0] != protocol.ConditionName && parts[0] != protocol.ConditionLock) {
		return fsm.Condition{}, python.ValueError.New(`a condition is %v, want "name" or "lock", a name, and a number`, v)
	}
	name, err := nameArg("the name in a condition", parts[1])
	if err != nil {
		return fsm.Condition{}, err
	}
	var revision uint64
	if err := python.Convert(&revision, parts[2]); err != nil {
		return fsm.Condition{}, python.ValueError.New("the revision of %s is %v, want a number", name, parts[2])
	}
	return fsm.Condition{Name: name, Lock: parts[0] == protocol.ConditionLock, Revision: revision}, nil
}

func stepArg(v any) (fsm.Command, error) {
	parts, err := listArg("a step", v)
	if err != nil {
		return fsm.Command{}, err
	}
	var method string
	if len(parts) > 0 {
		method, _ = parts[0].(string)
	}
	want := map[string]int{"register": 4, "remove": 2, "set_metadata": 3}
	if len(parts) == 0 || len(parts) != want[method] {
		return fsm.Command{}, python.ValueError.New(
			"a step is %v, want register with a name, a URI and metadata, remove with a name, or set_metadata with a name and metadata", v)
	}
	name, err := nameArg("name", parts[1])
	switch {
	case err != nil:
		return fsm.Command{}, err
	case name == protocol.ObjectID:
		return fsm.Command{}, alreadyRegistered(name)
	case method == "remove":
		return fsm.Command{Kind: fsm.KindRemove, Names: []string{name}}, nil
	}
	c := fsm.Command{Kind: fsm.KindSetTags, Name: name}
	if method == "register" {
		c.Kind = fsm.KindRegister
		if c.URI, err = uriArg(parts[2]); err != nil {
			return c, err
		}
	}
	c.Tags, err = protocol.ParseTags(parts[len(parts)-1])
	return c, err
}

package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/node/audit"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

// auditedMethod says which arguments of a method the audit log gets.  The others may be application data.
type auditedMethod struct {
	target   string // the parameter that names the target
	fallback string // the target if no argument names one; empty means this node
	params   []string
}

// auditedMethods are the methods that administer the cluster, or that delete, replace or export data.
// The state machine's changes do not say who has called them, so the node that takes the call records it.
// For a call through the gateway, the line names the node, and the "allowed" line before it names the user.
var auditedMethods = map[string]auditedMethod{
	"Pyro.NameServer.set_rules":   {fallback: nameserver.RulesDocument},
	"Pyro.NameServer.set_drained": {target: "group", params: []string{"member", "drained"}},

	"Pyro.Cluster.backup":   {params: []string{"events", "states"}},
	"Pyro.Cluster.transfer": {target: "to", fallback: "*"},
	"Pyro.Cluster.drain":    {target: "node"},
	"Pyro.Cluster.undrain":  {target: "node"},
	"Pyro.Cluster.remove":   {target: "id"},
	"Pyro.Support.read":     {params: []string{"part"}},

	"Pyro.Replicator.replicate":  {target: "name"},
	"Pyro.Replicator.define":     {target: "name"},
	"Pyro.Replicator.end":        {target: "name", params: []string{"force"}},
	"Pyro.Replicator.suspend":    {target: "name"},
	"Pyro.Replicator.resume":     {target: "name", params: []string{"allow_empty"}},
	"Pyro.Replicator.state":      {target: "name"},
	"Pyro.Replicator.save":       {target: "name"},
	"Pyro.Replicator.skip":       {target: "name"},
	"Pyro.Replicator.rewrite":    {target: "name"},
	"Pyro.Replicator.load":       {target: "name", params: []string{"discard_calls"}},
	"Pyro.Replicator.load_parts": {target: "name"},

	// Lower limits for an existing topic delete its events.
	"Pyro.EventService.create_topic":        {target: "topic", params: []string{"keep", "max_bytes", "max_events", "replace"}},
	"Pyro.EventService.remove_topic":        {target: "topic"},
	"Pyro.EventService.purge_topic":         {target: "topic", params: []string{"before"}},
	"Pyro.EventService.remove_subscription": {target: "topic", params: []string{"name"}},
	"Pyro.MessageBus.remove_topic":          {target: "topic"},
}

// auditMethods makes the [auditedMethods] of one of the node's objects record their calls.
func (n *Node) auditMethods(object string, servant *expose.Servant) {
	if n.audit == nil {
		return
	}
	for i, method := range servant.Methods {
		operation := object + "." + method.Name
		audited, ok := auditedMethods[operation]
		if !ok {
			continue
		}
		servant.Methods[i].Func = func(ctx context.Context, args []any) (any, error) {
			target, arguments := audited.describe(method.Params, args)
			result, err := method.Func(ctx, args)
			n.auditOperation(ctx, operation, target, arguments, err)
			return result, err
		}
	}
}

// describe returns the target of a call, and its other recorded arguments, such as "before=7".
func (m auditedMethod) describe(params []expose.Param, args []any) (target, arguments string) {
	var pairs []string
	for i, param := range params {
		switch {
		case args[i] == nil:
		case param.Name == m.target:
			target = argumentText(args[i])
		case slices.Contains(m.params, param.Name):
			pairs = append(pairs, param.Name+"="+argumentText(args[i]))
		}
	}
	return cmp.Or(target, m.fallback), strings.Join(pairs, " ")
}

// argumentText gives only the type of a value that is no scalar, since such a value may be huge.
func argumentText(value any) string {
	switch value.(type) {
	case string, bool, int, int64, uint64, float64:
		return fmt.Sprint(value)
	}
	return python.TypeName(value)
}

// auditOperation records the outcome of an operation.  An empty target means this node.  A failure is
// recorded too, because an operation that has timed out may still take effect.
func (n *Node) auditOperation(ctx context.Context, operation, target, arguments string, err error) {
	isRecordedAsRefusal := errors.Is(err, python.PermissionError)
	if n.audit == nil || isRecordedAsRefusal {
		return
	}
	caller, _ := acl.CallerFrom(ctx)
	r := audit.Record{Event: audit.Succeeded, Who: caller.String(), Operation: operation, Name: cmp.Or(target, n.ID()), Arguments: arguments}
	if err != nil {
		r.Event, r.Reason = audit.Failed, err.Error()
	}
	n.audit.Add(r)
}

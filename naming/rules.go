package naming

import (
	"context"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Rules are those of the cluster, which say who may do what (package acl).
type Rules struct {
	Text     string    // empty if nobody has set any, and the default holds
	Revision uint64    // of the last change, 0 without a text
	Changed  time.Time // by the clock of the leader
	Actor    string    // who made the last change
}

// Rules returns the rules of the cluster.  Everybody may read them.
func (o *Operator) Rules(ctx context.Context) (Rules, error) {
	var parts []any
	if err := o.client.read(ctx, "rules", &parts); err != nil {
		return Rules{}, oldNodesIfNoMethod(err)
	}
	var r Rules
	var seconds float64
	for i, to := range []any{&r.Text, &r.Revision, &seconds, &r.Actor} {
		if i >= len(parts) {
			return r, python.ProtocolError.New("%d parts of rules, want 4", len(parts))
		}
		if err := python.Convert(to, parts[i]); err != nil {
			return r, err
		}
	}
	if seconds > 0 {
		r.Changed = time.UnixMicro(int64(seconds * 1e6))
	}
	return r, nil
}

// SetRules replaces the rules of the cluster.  An empty text brings back the default.  If revision
// is not 0, and not that of the present rules, the error is [ErrConflict].  Rules that would take
// the right to change them from the caller are refused.  The error is [ErrOldNodes] if a node of
// the cluster does not know rules yet.
func (o *Operator) SetRules(ctx context.Context, text string, revision uint64) error {
	return oldNodesIfNoMethod(o.client.session.Change(ctx, func(ctx context.Context) error {
		return o.client.read(ctx, "set_rules", nil, text, revision)
	}))
}

// Explain returns what the rules say about an action of this program, and who the cluster takes it
// for. name is that of a name, topic or lock, NAME.METHOD for the action "call", and empty for
// "admin".
func (o *Operator) Explain(ctx context.Context, action, name string) (allowed bool, reason string, err error) {
	var parts []any
	if err := o.client.read(ctx, "explain", &parts, action, name); err != nil {
		return false, "", oldNodesIfNoMethod(err)
	}
	if len(parts) != 2 {
		return false, "", python.ProtocolError.New("%d parts of an explanation, want 2", len(parts))
	}
	err = python.Convert(&allowed, parts[0])
	if err == nil {
		err = python.Convert(&reason, parts[1])
	}
	return allowed, reason, err
}

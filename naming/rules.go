package naming

import (
	"context"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Rules are the cluster's ACL; see package acl.
type Rules struct {
	Text     string    // empty if none was set, so that the default applies
	Revision uint64    // revision of the last change; 0 if Text is empty
	Changed  time.Time // time of the last change, by the leader's clock
	Actor    string    // who made the last change
}

// Rules returns the cluster's ACL.  Every client may read it.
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

// SetRules replaces the cluster's ACL.  An empty text restores the default.  If revision is neither
// 0 nor that of the current ACL, the error is [ErrConflict].  An ACL that would deny the caller
// further changes is refused.  The error is [ErrOldNodes] at a stock name server, which has no ACL.
func (o *Operator) SetRules(ctx context.Context, text string, revision uint64) error {
	return oldNodesIfNoMethod(o.client.session.Change(ctx, func(ctx context.Context) error {
		return o.client.read(ctx, "set_rules", nil, text, revision)
	}))
}

// Explain reports whether the ACL allows this client an action.  The reason also says as whom the
// client is authenticated.  name is a name, topic or lock; NAME.METHOD for the action "call"; and
// empty for "admin".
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

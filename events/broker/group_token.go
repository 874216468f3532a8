package broker

import (
	"context"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// An offset names another job after a restore, or after its topic or subscription was created again.  So
// a worker gets a token for the cluster and the subscription, and passes it with the outcome of a job.

// tokenOf returns the token of a subscription.
func tokenOf(v *fsm.View, x *fsm.Cursor) string {
	return fmt.Sprintf("%s/%d", v.ClusterID(), x.Created)
}

// checkToken refuses a token of another subscription.  It returns [fsm.Cursor].Created, which lets
// the state machine repeat the check, or 0 for an empty token.
func (cs *cursors) checkToken(ctx context.Context, id cursorID, arg any) (created uint64, err error) {
	token, ok := arg.(string)
	switch {
	case !ok:
		return 0, python.TypeError.New("group: want the string that open_subscription has returned")
	case !cs.isRunning():
		return 0, errNotRunning()
	case token == "":
		return 0, nil
	}
	view := cs.cluster.LocalView()
	if _, x, err := subscriptionIn(view, id); err == nil && tokenOf(view, &x) == token {
		return x.Created, nil
	}
	view, err = cs.cluster.View(ctx) // this node may lag
	if err != nil {
		return 0, unavailable(err)
	}
	_, x, err := subscriptionIn(view, id)
	if err == nil && tokenOf(view, &x) != token {
		err = protocol.Refusal(id.topic, fsm.Result{Code: fsm.OtherCursor})
	}
	return x.Created, err
}

// subscriptionIn returns a subscription and its topic, or the refusal for the one that is missing.
func subscriptionIn(v *fsm.View, id cursorID) (t fsm.Topic, x fsm.Cursor, err error) {
	t, ok := v.Topic(id.topic)
	if !ok {
		return t, x, protocol.Refusal(id.topic, fsm.Result{Code: fsm.UnknownTopic})
	}
	if x, ok = t.Cursor(id.name); !ok {
		return t, x, protocol.Refusal(id.topic, fsm.Result{Code: fsm.UnknownCursor})
	}
	return t, x, nil
}

// needsTokenLocked reports whether the subscriber must open its subscription again to get the present
// token, because the subscription was created again.
func (m *member) needsTokenLocked() bool {
	exists := m.pending.cursor.Name != ""
	return m.wantsToken && exists && m.tokenFor != m.pending.cursor.Created
}

func (m *member) needsToken() bool {
	m.cursor.mu.Lock()
	defer m.cursor.mu.Unlock()
	return m.needsTokenLocked()
}

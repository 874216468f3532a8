package nameserver

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"slices"
	"time"
)

// Guarded wraps a so that it enforces the ACL and logs changes, as the name server does for names.
func (s *Server) Guarded(a Admin) Admin { return guardedAdmin{a, s.guard, s.changeLog} }

type guardedAdmin struct {
	Admin
	guard     Guard
	changeLog *changeLogger
}

// Backup requires permission for everything in a backup: all names, all locks (it reveals their
// leases) and, with events, all topics.
func (a guardedAdmin) Backup(ctx context.Context, events bool) (io.WriterTo, error) {
	actions := []string{lookupAction, lockAction}
	if events {
		actions = append(actions, subscribeAction)
	}
	if err := a.checkAll(ctx, actions...); err != nil {
		return nil, err
	}
	return a.Admin.Backup(ctx, events)
}

// BackupStates requires the permissions of a full backup if there are states, which are application data.
func (a guardedAdmin) BackupStates(ctx context.Context, _ func() error) (io.WriterTo, error) {
	if err := a.checkAll(ctx, lookupAction, lockAction); err != nil {
		return nil, err
	}
	return backupStatesOf(ctx, a.Admin, func() error { return a.checkAll(ctx, subscribeAction) })
}

// checkAll checks that the caller may perform the actions on all names or topics.
func (a guardedAdmin) checkAll(ctx context.Context, actions ...string) error {
	for _, action := range actions {
		if err := a.guard.Check(ctx, action, "*"); err != nil {
			return err
		}
	}
	return nil
}

// Clients requires permission to look up all names, because the names and addresses of clients are
// equally sensitive.
func (a guardedAdmin) Clients(ctx context.Context) ([]ClientInfo, error) {
	if err := a.guard.Check(ctx, lookupAction, "*"); err != nil {
		return nil, err
	}
	return a.Admin.Clients(ctx)
}

func (a guardedAdmin) TransferLeadership(ctx context.Context, to string) error {
	if err := a.guard.Check(ctx, adminAction, ""); err != nil {
		return err
	}
	err := a.Admin.TransferLeadership(ctx, to)
	a.record(ctx, "transfer leadership", cmp.Or(to, "the best"), err)
	return err
}

func (a guardedAdmin) RemoveNode(ctx context.Context, id string) error {
	if err := a.guard.Check(ctx, adminAction, ""); err != nil {
		return err
	}
	err := a.Admin.RemoveNode(ctx, id)
	a.record(ctx, "remove node", id, err)
	return err
}

// record logs failures too, because a failed operation may still have taken effect.
func (a guardedAdmin) record(ctx context.Context, action, node string, err error) {
	attrs := []slog.Attr{slog.String("peer", node)}
	if err != nil {
		attrs = append(attrs, slog.Any("error", err))
	}
	a.changeLog.record(ctx, action, attrs...)
}

// aclTimeout bounds the wait for the ACL, which a node that has had no leader yet does not know.
const aclTimeout = 500 * time.Millisecond

// Conditions redacts the conditions of objects and topics that the caller may not know about.
func (a guardedAdmin) Conditions(ctx context.Context) (visible []Condition, checked []string) {
	all, checked := conditionsOf(ctx, a.Admin)
	ctx, cancel := context.WithTimeout(ctx, aclTimeout)
	defer cancel()
	allows := func(action, name string) bool {
		if name == "" {
			return true
		}
		allowed, err := a.guard.Allowed(ctx, action)
		return err == nil && allowed(name)
	}
	for _, c := range all {
		if !allows(lookupAction, c.Object) || !allows(subscribeAction, c.Topic) {
			c = c.Redacted()
		}
		if !slices.Contains(visible, c) {
			visible = append(visible, c)
		}
	}
	return visible, checked
}

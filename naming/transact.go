package naming

import (
	"context"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// Transaction changes several names atomically, and only if all its conditions hold.  With a
// condition on a revision it is a compare-and-set.
//
// The zero value is empty.  All conditions are checked before the first change.
type Transaction struct {
	// Lease, if not nil, is attached to the names that the transaction registers.
	Lease *Lease

	conditions []any
	steps      []any
}

// If requires that a name is still at its [Entry].Revision or [failover.Group].Version.  Revision 0
// requires that the name does not exist.
func (t *Transaction) If(name string, revision uint64) {
	t.conditions = append(t.conditions, []any{protocol.ConditionName, name, revision})
}

// IfHeld requires that l is still held.  It fences off a holder that has lost the lock without
// noticing.
func (t *Transaction) IfHeld(l *Lock) {
	t.conditions = append(t.conditions, []any{protocol.ConditionLock, l.name, l.Fence})
}

// Register registers a name, and overwrites an existing one.
func (t *Transaction) Register(name string, uri python.URI, tags ...string) {
	t.steps = append(t.steps, []any{"register", name, uri.String(), protocol.Texts(tags)})
}

// Remove removes a name, if it is there.
func (t *Transaction) Remove(name string) { t.steps = append(t.steps, []any{"remove", name}) }

// SetTags replaces the tags of a name.  The transaction fails if there is no such name.
func (t *Transaction) SetTags(name string, tags ...string) {
	t.steps = append(t.steps, []any{"set_metadata", name, protocol.Texts(tags)})
}

// Transact commits a transaction and returns its revision, which becomes the revision of every name
// that it sets.  The error is [ErrConflict] if a condition does not hold.  After a python.NamingError
// nothing has changed.
func (c *Coordinator) Transact(ctx context.Context, t *Transaction) (revision uint64, err error) {
	args := []any{append([]any{}, t.conditions...), append([]any{}, t.steps...)}
	err = c.client.write(ctx, "transact", &revision, append(args, leaseArgs(t.Lease)...)...)
	return revision, err
}

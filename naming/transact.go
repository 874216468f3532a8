package naming

import (
	"context"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// Transaction changes several names at once, or none of them if a condition does not hold.  With a
// condition on a revision it is a compare-and-set.
//
// The zero value is empty.  Conditions are checked together, before the first change.
type Transaction struct {
	// Lease keeps the names that the transaction registers.  With nil they stay.
	Lease *Lease

	conditions []any
	steps      []any
}

// If asks that nobody has changed a name since its [Entry].Revision or [failover.Group].Version.  0
// means that there is no such name.
func (t *Transaction) If(name string, revision uint64) {
	t.conditions = append(t.conditions, []any{protocol.ConditionName, name, revision})
}

// IfHeld asks that the lock is still held, by this very holder.  So one that has lost the lock, and
// does not know yet, changes nothing.
func (t *Transaction) IfHeld(l *Lock) {
	t.conditions = append(t.conditions, []any{protocol.ConditionLock, l.name, l.Fence})
}

// Register registers a name, and overwrites what has it.
func (t *Transaction) Register(name string, uri python.URI, tags ...string) {
	t.steps = append(t.steps, []any{"register", name, uri.String(), protocol.Texts(tags)})
}

// Remove removes a name, if it is there.
func (t *Transaction) Remove(name string) { t.steps = append(t.steps, []any{"remove", name}) }

// SetTags replaces the tags of a name.  The transaction fails if there is no such name.
func (t *Transaction) SetTags(name string, tags ...string) {
	t.steps = append(t.steps, []any{"set_metadata", name, protocol.Texts(tags)})
}

// Transact runs a transaction and returns its revision, which all names that it has set have
// then.  The error is [ErrConflict] if a condition does not hold.  After an error that is a
// python.NamingError nothing has changed.
func (c *Coordinator) Transact(ctx context.Context, t *Transaction) (revision uint64, err error) {
	args := []any{append([]any{}, t.conditions...), append([]any{}, t.steps...)}
	err = c.client.write(ctx, "transact", &revision, append(args, leaseArgs(t.Lease)...)...)
	return revision, err
}

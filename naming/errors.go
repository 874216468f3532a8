package naming

import (
	"errors"
	"fmt"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

var (
	// ErrUnknownName is returned by a [Client] for a name or group that is not registered.  It is a
	// python.NamingError too.
	ErrUnknownName = errors.New("naming: unknown name")
	// ErrAlreadyRegistered is returned by [Client.Register] for a name that [RegisterOptions].Safe
	// protects.  It is a python.NamingError too.
	ErrAlreadyRegistered = errors.New("naming: name already registered")
	// ErrLeaseEnded is returned for a lease that has ended, or never was.  It is the cause of a
	// context that a [Lease] has ended.
	ErrLeaseEnded = errors.New("naming: the lease has ended")
	// ErrConflict is returned by [Coordinator.Transact] when a condition of the transaction does
	// not hold.
	ErrConflict = errors.New("naming: a condition of the transaction does not hold")
	// ErrDisagreement is returned by [Client.Join] when methods promise something else than those
	// of the group, see [JoinOptions].Contract.
	ErrDisagreement = errors.New("naming: the contract differs from that of the group")
	// ErrLocked is returned by [Coordinator.Lock] when somebody else has the lock for longer than
	// [LockOptions].Wait.
	ErrLocked = errors.New("naming: somebody else has the lock")
	// ErrOldNodes is returned for what a cluster does not do before all of its nodes run a version
	// that knows it, such as leases.
	ErrOldNodes = errors.New("naming: a node of the cluster runs an earlier version")
	// ErrNoNameServer is returned by [Locate] when no name server answers.
	ErrNoNameServer = errors.New("naming: no name server answers")
	// ErrUnknownNode is a node id that no node has.  Implementations of [Admin] wrap it, and a
	// [Client] returns it.
	ErrUnknownNode = protocol.ErrUnknownNode
	// ErrForgotten ends a watch that asks for changes which the name server does not remember any
	// more.  Read the state anew, and go on after its revision.
	ErrForgotten = errors.New("naming: these changes are forgotten")
)

// sentinels maps the texts of naming errors to what callers branch on.
var sentinels = []struct {
	prefix   string
	sentinel error
}{
	{protocol.TextUnknownName, ErrUnknownName},
	{protocol.TextAlreadyRegistered, ErrAlreadyRegistered},
	{protocol.TextUnknownNode, ErrUnknownNode},
	{protocol.TextLeaseEnded, ErrLeaseEnded},
	{protocol.TextConflict, ErrConflict},
	{protocol.TextDisagreement, ErrDisagreement},
	{protocol.TextOldNodes, ErrOldNodes},
	{protocol.TextForgotten, ErrForgotten},
}

// nameError is a NamingError of which the client knows what it means.
type nameError struct {
	*python.Exception
	sentinel error
}

// Unwrap makes both known to errors.Is and errors.As.
func (e *nameError) Unwrap() []error { return []error{e.Exception, e.sentinel} }

// withSentinel lets callers ask errors.Is for what Pyro says by a text.
func withSentinel(err error) error {
	e, ok := errors.AsType[*python.Exception](err)
	if !ok || e.Class != python.NamingError {
		return err
	}
	for _, m := range sentinels {
		if strings.HasPrefix(e.Text(), m.prefix) {
			return &nameError{e, m.sentinel}
		}
	}
	return err
}

// oldNodesIfNoMethod makes [ErrOldNodes] of the answer of a node that lacks the method that was called.
func oldNodesIfNoMethod(err error) error {
	if errors.Is(err, python.AttributeError) {
		return fmt.Errorf("%w, or it is a stock name server: update all nodes (%w)", ErrOldNodes, err)
	}
	return err
}

package naming

import (
	"errors"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

var (
	// ErrUnknownName is returned by a [Client] for a name or group that is not registered.  It is a
	// python.NamingError too.
	ErrUnknownName = errors.New("naming: unknown name")
	// ErrAlreadyRegistered is returned by [Client.Register] if the name exists and
	// [RegisterOptions].Safe is set.  It is a python.NamingError too.
	ErrAlreadyRegistered = errors.New("naming: name already registered")
	// ErrLeaseEnded is returned for a lease that has expired, was revoked or never existed.  It is
	// also the cause of a [Lease.Context] that ended with its lease.
	ErrLeaseEnded = errors.New("naming: the lease has ended")
	// ErrConflict is returned by [Coordinator.Transact] when a condition of the transaction does
	// not hold.
	ErrConflict = errors.New("naming: a condition of the transaction does not hold")
	// ErrDisagreement is returned by [Client.Join] if the member's contract differs from the
	// group's, see [JoinOptions].Contract.
	ErrDisagreement = errors.New("naming: the contract differs from that of the group")
	// ErrLocked is returned by [Coordinator.Lock] if the lock is still held after
	// [LockOptions].Wait.
	ErrLocked = errors.New("naming: the lock is held by another client")
	// ErrOldNodes is returned for a feature that needs all nodes to be upgraded first, or that a stock
	// name server lacks, such as leases.
	ErrOldNodes = errors.New("naming: a node of the cluster runs an earlier version")
	// ErrNoNameServer is returned by [Locate] when no name server answers.
	ErrNoNameServer = errors.New("naming: no name server answers")
	// ErrUnknownNode is returned for an id or name that no node has.  Implementations of
	// [nameserver.Admin] wrap it.
	ErrUnknownNode = protocol.ErrUnknownNode
	// ErrForgotten is returned for a revision that has been compacted out of the history, or is from
	// before the cluster was restored or set up anew.  Read the current state, and watch from its revision.
	ErrForgotten = errors.New("naming: these changes are forgotten")
)

// sentinels maps the codes of NamingErrors to the errors that callers test for.
var sentinels = map[errcode.Code]error{
	errcode.UnknownName:       ErrUnknownName,
	errcode.AlreadyRegistered: ErrAlreadyRegistered,
	errcode.UnknownNode:       ErrUnknownNode,
	errcode.HistoryCompacted:  ErrForgotten,
	errcode.LeaseExpired:      ErrLeaseEnded,
	errcode.ConditionFailed:   ErrConflict,
	errcode.ContractMismatch:  ErrDisagreement,
	errcode.UpgradeRequired:   ErrOldNodes,
}

// nameError is a NamingError that also matches a sentinel.
type nameError struct {
	*python.Exception
	sentinel error
}

// Unwrap exposes both the exception and the sentinel to errors.Is and errors.As.
func (e *nameError) Unwrap() []error { return []error{e.Exception, e.sentinel} }

// withSentinel attaches the sentinel to a NamingError.
func withSentinel(err error) error {
	e, ok := errors.AsType[*python.Exception](err)
	if !ok || e.Class != python.NamingError {
		return err
	}
	if sentinel := sentinels[errcode.Of(e)]; sentinel != nil {
		return &nameError{e, sentinel}
	}
	return err
}

// oldNodesIfNoMethod turns the error of a name server that lacks the called method into [ErrOldNodes].
func oldNodesIfNoMethod(err error) error {
	if errors.Is(err, python.AttributeError) {
		return fmt.Errorf("%w, or it is a stock name server: update all nodes (%w)", ErrOldNodes, err)
	}
	return err
}

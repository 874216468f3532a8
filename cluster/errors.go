package cluster

import (
	"errors"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/segments"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
)

// Errors of a node.  After ErrNoLeader and ErrStopped the command did not run.  After
// ErrUnknownOutcome it may have run.
var (
	ErrNoLeader       = errors.New("cluster: no leader is known, or it does not reach a quorum")
	ErrUnknownOutcome = errors.New("cluster: leadership was lost while the command was in flight")
	ErrStopped        = transport.ErrStopped
	ErrWrongCluster   = transport.ErrWrongCluster
	ErrRemoved        = transport.ErrRemoved
	ErrDamaged        = storage.ErrDamaged
	ErrInUse          = storage.ErrInUse
	ErrDuplicate      = errors.New("cluster: another process runs this node")
	ErrUnknownNode    = errors.New("cluster: no such node")
	ErrNameTaken      = errors.New("cluster: another node has the name")
	// ErrEventsLost means that events which a topic should have exist on no node.  Readers get past
	// them once the topic is purged up to them (fsm.KindPurge).
	ErrEventsLost = segments.ErrLost
	// ErrNewerVersion refuses data that a newer version of the program has written.  It is not damaged.
	ErrNewerVersion = versions.ErrNewer
	// ErrDiverged stops a node that is about to load a snapshot older than its state.  The next
	// start repairs it.
	ErrDiverged = errors.New("cluster: the log does not fit the leader's, the next start repairs it")
)

// A request that failed with errNotRun certainly had no effect, and may be sent again.  After errLost
// it may have run.
var errNotRun, errLost = transport.ErrNotRun, transport.ErrLost

// explainUnknown wraps an unknown command in [ErrNewerVersion]: the entry's checksum was valid, so it
// is not damage.
func explainUnknown(err error) error {
	if errors.Is(err, fsm.ErrUnknownCommand) {
		return fmt.Errorf("cluster: the log was %w: %w", ErrNewerVersion, err)
	}
	return err
}

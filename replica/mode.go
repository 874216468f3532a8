package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// The errors of a replica whose object is stored in the other mode.
var (
	errStoredAsActive = errors.New("the object is stored in active mode, and cannot change its mode: " +
		"set Deterministic in pc.Options, or unset Primary in replica.Options, or serve it under a new name")
	errStoredAsPrimary = errors.New("the object is stored in primary mode, and cannot change its mode: " +
		"unset Deterministic in pc.Options, or set Primary in replica.Options, or serve it under a new name")
)

// modeError returns nil if a replica of the given mode reads records of this kind.
func modeError(kind byte, isPrimary bool) error {
	switch kind {
	case kindClaim, kindState:
		if !isPrimary {
			return errStoredAsPrimary
		}
	case builds.KindCalls, kindJoin, kindLeave, kindMark, kindVote, builds.KindClaim, builds.KindClaimedCalls:
		if isPrimary {
			return errStoredAsActive
		}
	default:
		return fmt.Errorf("replica: a record of kind %d was %w", kind, versions.ErrNewer)
	}
	return nil
}

// checkMode returns an error if the object is stored in the other mode.  It must precede the replica's first write,
// since one record of the wrong mode stops all the other replicas.
func checkMode(ctx context.Context, c config, isPrimary bool) error {
	record, err := oldestRecord(ctx, c.log)
	if err != nil {
		return err
	}
	if record != nil {
		return modeError(record[0], isPrimary)
	}
	// Active mode may have purged its whole log.  A part of a snapshot begins with its mark, and the events of a
	// primary's handover begin with zero.
	record, err = oldestRecord(ctx, c.snapshots)
	if isPrimary && record != nil && record[0] != 0 {
		return errStoredAsActive
	}
	return err
}

// oldestRecord returns the first event that a replica has written and that is not purged, or nil.
func oldestRecord(ctx context.Context, log eventLog) (record []byte, err error) {
	for patience := time.Second; ; patience *= 2 {
		first, last, err := log.bounds(ctx)
		if err != nil || first > last {
			return nil, err
		}
		// If the events are purged meanwhile, the read waits for one that may never come.
		reading, cancel := context.WithTimeout(ctx, patience)
		err = scan(reading, log, first, func(e event) bool {
			if len(e.data) > 0 {
				record = e.data
			}
			return record == nil && e.number < last
		})
		isLate := deadline.HasEnded(reading) && ctx.Err() == nil
		cancel()
		if err == nil || !isLate {
			return record, err
		}
	}
}

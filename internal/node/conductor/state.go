package conductor

import (
	"context"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// storedState is the state of an object as its log has it: a [plainState], or the [chain] of an object
// with tables.  It is immutable.
type storedState interface {
	// hasTables reports whether the state is a chain.  Only primary mode and the state methods of
	// pc.serve can run such an object, and its standbys need only deltas.
	hasTables() bool
	// encode returns the bytes that stand for the state in a checkpoint.
	encode() []byte
	// checkpointKind returns the kind of the records of a checkpoint, with or without idempotency keys.
	checkpointKind(hasKeys bool) recordKind
	// firstNeeded returns the first event that must stay in the log, given the last event that a
	// checkpoint covers.
	firstNeeded(through uint64) uint64
	// withTail returns the state to write in a checkpoint, given the current [history].tail.  After
	// that checkpoint, the history's tail restarts at savedTail.
	withTail(tail int) storedState
	savedTail() int
	// resyncBytes returns how many bytes a new member must load, given the current [history].tail.
	resyncBytes(tail int) int
	// unchanged returns an empty change, for a commit that has only results.
	unchanged() change
	// giveTo sets a member to this state.  set is the name of its setter.
	giveTo(ctx context.Context, l *memberConn, set string) (resyncReport, error)
	// leaveWith sets a member to this state for good, since the object ends.
	leaveWith(ctx context.Context, v *supervisor, m endpoint, term uint64) error
}

// change is the effect of a batch on the state: a new [plainState], or a [delta].
type change interface {
	// commitLogLocked commits the change with the results of its batch.  The outbox entries are
	// appended in the same command as the record that completes the commit.  It reports whether it
	// wrote a checkpoint.
	commitLogLocked(p *primary, results []byte, entries []fsm.NewEvent) (compacted bool, err error)
	// reportedSizes returns what the member has measured, which is zero without tables.
	reportedSizes() stateSizes
}

// plainState is a state that is saved whole.  It is the reply of the state getter, as a Pyro message.
type plainState []byte

func (s plainState) hasTables() bool                   { return false }
func (s plainState) encode() []byte                    { return s }
func (s plainState) firstNeeded(through uint64) uint64 { return through + 1 }
func (s plainState) withTail(int) storedState          { return s }
func (s plainState) savedTail() int                    { return 0 }
func (s plainState) resyncBytes(int) int               { return len(s) }
func (s plainState) unchanged() change                 { return s }
func (s plainState) reportedSizes() stateSizes         { return stateSizes{} }

func (s plainState) checkpointKind(hasKeys bool) recordKind {
	if hasKeys {
		return recordKeyedState
	}
	return recordState
}

// setRequest returns the call that sets a member to this state.  It shares the memory of s.
func (s plainState) setRequest(method string) (*pipeline.Request, error) {
	reply, err := pipeline.ParseReply(s)
	if err != nil {
		return nil, err
	}
	return reply.PassTo(method)
}

func (s plainState) giveTo(_ context.Context, l *memberConn, set string) (resyncReport, error) {
	request, err := s.setRequest(set)
	if err != nil {
		return resyncReport{}, err
	}
	reply, err := l.call(request)
	if err != nil {
		return resyncReport{}, err
	}
	if err := reply.Err(); err != nil {
		return resyncReport{}, fmt.Errorf("%s: %w", set, err)
	}
	if set != joinedSet { // a user's setter may return anything
		return resyncReport{}, nil
	}
	return parseResyncReport(valueOf(reply, nil)), nil
}

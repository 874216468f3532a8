package conductor

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// engine runs one object in one [Mode] while this node leads.  A [supervisor] starts it, and never
// has two engines of an object at once.  The other methods may be called concurrently, also before
// run has begun and after it has returned.
//
// An engine skips the records of the other mode and those of the supervisor ([recordKind.isControl]).
type engine interface {
	// run works until the context of its assignment ends, and returns when it no longer uses any
	// member.  It returns errNoCheckpoint if the log has no checkpoint: the supervisor then writes
	// the first one, and starts another engine.
	run() error
	// answer serves a request about calls.  The supervisor serves the requests about the object
	// itself.
	answer(ctx context.Context, q *leaderRequest) ([]byte, error)
	status() *Status
	// connections returns the connections to the members that are in sync, and may get calls.
	connections() []*memberConn
	// hasTried reports whether the first resync of a member has succeeded, has failed, or hangs.
	hasTried(uri string) bool
	// setMembers replaces the members.  Those that stay are not disturbed; the same URI with another
	// token is another member.  Those that leave finish their calls: in active mode until ctx ends,
	// and in primary mode in the background.
	setMembers(ctx context.Context, members []endpoint)
	// awaitLeavers waits until the engine no longer uses any member that has left.
	awaitLeavers(ctx context.Context) error
	// pause starts no more calls until ctx ends.  It returns nil when the next engine would not have
	// to run any call again.
	pause(ctx context.Context) error
	// longestCall estimates how long a pause may take.
	longestCall() time.Duration
	// save makes sure that the log has a checkpoint that covers all answered calls, and returns it.
	// On failure it returns the error together with the latest checkpoint, if there is one.  For an
	// object with tables it only returns the checkpoint, since the chain in the log covers those calls.
	save(ctx context.Context) (*savedState, error)
	// skip drops the call that blocks the others, and returns the name of its method.  It returns
	// errNothingToSkip if there is none.
	skip(ctx context.Context) (method string, err error)
	// seal is like save, but afterwards the engine runs no more calls.  The checkpoint covers every
	// call that has run, and an engine of either mode can start from it.  Later calls wait until the
	// engine stops, and then go to the next one.  A seal is final even if it fails.
	seal(ctx context.Context) (*savedState, error)
}

var (
	errNoCheckpoint  = errors.New("conductor: the log has no saved state")
	errMembersBusy   = errors.New("members are still running calls")
	errNothingToSkip = python.ValueError.New("no call is waiting")
)

// assignment is what an engine gets from its supervisor.
type assignment struct {
	*Service
	ctx        context.Context // ends when the engine is to stop
	object     string
	created    uint64     // [fsm.Topic].Created of the object's log
	definition Definition // its Members are not kept up to date: see endpoints
	endpoints  []endpoint // the first members, perhaps none; see [engine.setMembers]
	// term is a fencing token: it is higher than that of every earlier engine of the object, on any
	// node, and members with a token refuse lower ones.  The local view includes all that was
	// committed before the term began.
	term  uint64
	until func(context.Context) (time.Time, error) // see [Cluster.Lead]
	// logChanged has size 1, and is signaled after the object's topic has changed.  Only one
	// goroutine of the engine may receive from it.
	logChanged <-chan struct{}
	pinned     *atomic.Uint64 // see [supervisor]
}

// topic returns the object's log as this node has applied it, or false if the object has ended.
func (a *assignment) topic() (fsm.Topic, bool) {
	t, ok := a.cluster.LocalView().Topic(topicOf(a.object))
	return t, ok && t.Created == a.created
}

// isControl reports whether a record is one of the supervisor's.
func (k recordKind) isControl() bool { return k >= 20 && k <= 24 }

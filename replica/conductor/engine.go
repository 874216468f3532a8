package conductor

import (
	"context"
	"errors"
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
	// member.  It returns errNoCheckpoint if the whole log has none: the supervisor then writes the
	// first one, and starts another engine.
	run() error
	// answer answers a question about calls.  The supervisor answers those about the object itself.
	answer(ctx context.Context, q *leaderRequest) ([]byte, error)
	status() *Status
	// setMembers replaces the members.  Those that stay are not disturbed; the same URI with another
	// token is another member.  It returns when the engine no longer uses those that left.  Calls
	// that they are running may finish first, until ctx ends.
	setMembers(ctx context.Context, members []endpoint)
	// save makes sure that the log has a checkpoint with all calls that were answered, and returns
	// it.  If that fails, it returns the latest checkpoint, if there is one, with the error.
	save(ctx context.Context) (*savedState, error)
	// skip drops the call that keeps the others waiting, and returns the name of its method.  It
	// returns errNothingToSkip if there is none.
	skip(ctx context.Context) (method string, err error)
	// seal is save, after which the engine runs no more calls.  The checkpoint is one that an engine
	// of either mode starts from, and contains every call that has run.  Later calls get no answer
	// until the engine stops, and then go to the next one.  Even a seal that fails is final.
	seal(ctx context.Context) (*savedState, error)
}

var (
	errNoCheckpoint  = errors.New("conductor: the log has no saved state")
	errNothingToSkip = python.ValueError.New("no call is waiting")
)

// endpoint is a member as the nodes connect to it.
type endpoint struct {
	uri   python.URI
	token string // that the server gave when it joined; empty for a stock server
}

// assignment is what an engine gets from its supervisor.
type assignment struct {
	*Service
	ctx        context.Context // ends when the engine is to stop
	object     string
	created    uint64     // [fsm.Topic].Created of the object's log
	definition Definition // its Members are not kept up to date: see endpoints
	endpoints  []endpoint // the first members, perhaps none; see [engine.setMembers]
	// term is higher than that of every earlier engine of the object, on any node.  Members with a
	// token refuse lower ones.  The local view has all that was committed before the term began.
	term  uint64
	until func(context.Context) (time.Time, error) // see [Cluster.Lead]
	// logChanged has size 1, and gets a token after the object's topic has changed.  It is for one
	// goroutine of the engine.
	logChanged <-chan struct{}
}

// topic returns the object's log as this node has applied it, or false if the object has ended.
func (a *assignment) topic() (fsm.Topic, bool) {
	t, ok := a.cluster.LocalView().Topic(topicOf(a.object))
	return t, ok && t.Created == a.created
}

// extendedFormat is the log format from which all nodes know primary mode, groups and the records
// and questions that came with them.
const extendedFormat = 4

// isExtended reports whether the cluster has [extendedFormat].
func (s *Service) isExtended() bool { return s.cluster.LocalView().Format() >= extendedFormat }

// isControl reports whether a record is one of the supervisor's.
func (k recordKind) isControl() bool { return k >= 20 && k <= 24 }

package naming

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/parse"
)

// Consistency says how new what is read must be.  The zero value is [Linearizable].
type Consistency struct {
	kind     readKind
	age      time.Duration
	revision uint64
}

type readKind uint8

const (
	readLinearizable readKind = iota
	readLease
	readAge
	readRevision
)

var (
	// Linearizable reads have every change that was acknowledged before the call.  Each costs a
	// round of messages between the nodes, which all reads that wait at the time share.
	Linearizable = Consistency{}
	// LeaderLease reads promise the same as long as the clocks of the nodes run at about the same
	// speed.  They cost no message at the leader, and one question at other nodes.
	LeaderLease = Consistency{kind: readLease}
)

// MaxAge reads have every change that was acknowledged until d before the call.  A node answers
// from its own copy while that is new enough, also without a leader.
func MaxAge(d time.Duration) Consistency { return Consistency{kind: readAge, age: d} }

// AtLeast reads have every change up to a revision.  With the revision of your last write, or the
// highest that you have seen, you never go back in time, whichever node answers.  See
// [Client.Revision].  A revision that nobody has written is a python.NamingError.
func AtLeast(revision uint64) Consistency { return Consistency{kind: readRevision, revision: revision} }

// ParseConsistency reads what String returns: linearizable, lease, age=500ms, revision=42.
func ParseConsistency(s string) (Consistency, error) {
	name, value, _ := strings.Cut(s, "=")
	switch name {
	case "linearizable":
		if value == "" {
			return Linearizable, nil
		}
	case "lease":
		if value == "" {
			return LeaderLease, nil
		}
	case "age":
		if d, err := parse.Duration(value); err == nil && d >= 0 {
			return MaxAge(d), nil
		}
	case "revision":
		if n, err := strconv.ParseUint(value, 10, 64); err == nil {
			return AtLeast(n), nil
		}
	}
	return Consistency{}, fmt.Errorf("naming: consistency %q: want linearizable, lease, age=DURATION or revision=NUMBER", s)
}

func (c Consistency) String() string {
	switch c.kind {
	case readLease:
		return "lease"
	case readAge:
		return "age=" + c.age.String()
	case readRevision:
		return "revision=" + strconv.FormatUint(c.revision, 10)
	}
	return "linearizable"
}

// consistencyAnnotation has the String of the consistency that a client wants.  Without it the node
// decides, see [ServerOptions].
const consistencyAnnotation = "PCRC"

// WithConsistency returns a context whose lookups and lists are as new as c says.
func WithConsistency(ctx context.Context, c Consistency) context.Context {
	return core.WithAnnotation(ctx, consistencyAnnotation, []byte(c.String()))
}

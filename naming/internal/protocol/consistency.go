package protocol

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/parse"
)

// Consistency says how new what is read must be.  The zero value is [Linearizable].
type Consistency struct {
	kind     ReadKind
	age      time.Duration
	revision uint64
}

// ReadKind is the kind of a [Consistency].
type ReadKind uint8

// The kinds of reads.
const (
	ReadLinearizable ReadKind = iota
	ReadLease
	ReadAge
	ReadRevision
)

var (
	// Linearizable reads have every change that was acknowledged before the call.  Each costs a
	// round of messages between the nodes, which all reads that wait at the time share.
	Linearizable = Consistency{}
	// LeaderLease reads promise the same as long as the clocks of the nodes run at about the same
	// speed.  They cost no message at the leader, and one question at other nodes.
	LeaderLease = Consistency{kind: ReadLease}
)

// MaxAge reads have every change that was acknowledged until d before the call.  A node answers
// from its own copy while that is new enough, also without a leader.
func MaxAge(d time.Duration) Consistency { return Consistency{kind: ReadAge, age: d} }

// AtLeast reads have every change up to a revision.  With the revision of your last write, or the
// highest that you have seen, you never go back in time, whichever node answers.  See
// [Client.Revision].  A revision that nobody has written is a python.NamingError.
func AtLeast(revision uint64) Consistency { return Consistency{kind: ReadRevision, revision: revision} }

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
	case ReadLease:
		return "lease"
	case ReadAge:
		return "age=" + c.age.String()
	case ReadRevision:
		return "revision=" + strconv.FormatUint(c.revision, 10)
	}
	return "linearizable"
}

// ConsistencyAnnotation has the String of the consistency that a client wants.  Without it the node
// decides, see [ServerOptions].
const ConsistencyAnnotation = "PCRC"

// ReadOf returns the parts of c.  It is not a method, because the methods of Consistency are public.
func ReadOf(c Consistency) (kind ReadKind, age time.Duration, revision uint64) {
	return c.kind, c.age, c.revision
}

package protocol

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
)

// Consistency is the consistency level of a read.  The zero value is [Linearizable].  Package
// naming documents the levels.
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
	// Linearizable reads use a read index.
	Linearizable = Consistency{}
	// LeaderLease reads rely on the leader's lease.
	LeaderLease = Consistency{kind: ReadLease}
)

// MaxAge returns the level of reads that may be stale by up to d.
func MaxAge(d time.Duration) Consistency { return Consistency{kind: ReadAge, age: d} }

// AtLeast returns the level of reads that see every write up to a revision.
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

// String returns the level in the form that ParseConsistency reads.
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

// ConsistencyAnnotation carries the level that a client wants, as text.  Without it, the node's
// default applies.
const ConsistencyAnnotation = "PCRC"

// ReadOf returns the parts of c.  It is not a method, because the methods of Consistency are public.
func ReadOf(c Consistency) (kind ReadKind, age time.Duration, revision uint64) {
	return c.kind, c.age, c.revision
}

package naming

import (
	"context"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// Consistency is the consistency level of a read: [Linearizable], which is the zero value,
// [LeaderLease], [MaxAge] or [AtLeast].  Values are comparable, and the String method returns what
// [ParseConsistency] reads.
type Consistency = protocol.Consistency

var (
	// Linearizable reads see every write that was acknowledged before the call.  They cost one round
	// of messages between the nodes, which concurrent reads share.
	Linearizable = protocol.Linearizable
	// LeaderLease reads give the same guarantee as long as the clocks of the nodes run at about the
	// same rate.  They cost no message at the leader, and one request at a follower.
	LeaderLease = protocol.LeaderLease
)

// MaxAge reads have bounded staleness: they see every write that was acknowledged at least d before
// the call.  A node answers from its own copy while that is fresh enough, even without a leader.
func MaxAge(d time.Duration) Consistency { return protocol.MaxAge(d) }

// AtLeast reads see every write up to a revision.  Pass the revision of your last write, or the
// highest that you have seen, for monotonic reads across nodes; see [Client.Revision].  A revision
// that does not exist yet is a python.NamingError.
func AtLeast(revision uint64) Consistency { return protocol.AtLeast(revision) }

// ParseConsistency parses "linearizable", "lease", "age=500ms" or "revision=42".
func ParseConsistency(s string) (Consistency, error) { return protocol.ParseConsistency(s) }

// WithConsistency returns a context whose lookups and lists have consistency level c.
func WithConsistency(ctx context.Context, c Consistency) context.Context {
	return core.WithAnnotation(ctx, protocol.ConsistencyAnnotation, []byte(c.String()))
}

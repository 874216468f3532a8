package fsm

import (
	"strconv"
	"time"
)

// Lease keeps names, members of groups and claims of locks for as long as its owner renews it.
//
// The state machine has no clock, so it ends no lease by itself.  Renewals are not in the log.  The
// leader counts the time of each lease, and proposes KindEndLeases for those that nobody renewed.
type Lease struct {
	ID      string
	TTL     time.Duration // the time after a renewal in which the lease surely does not end
	Granted uint64        // revision; 0 if the lease is not renewable

	kept tree[string, kept] // by kept.key
}

// OneLockPrefix begins the id of a lease that exists for a single lock: its owner claims no other
// lock with it, and releases the lock by revoking the lease.  Such a holder can keep its lock across
// a restore, see [View.ForNewCluster].
const OneLockPrefix = "one-lock-"

// Renewable reports whether the owner can extend the lease.  Most leases that come from a backup
// cannot be renewed, see [View.ForNewCluster].
func (l *Lease) Renewable() bool { return l.Granted != 0 }

// kept is something that a lease keeps: an entry, a member, or the claim of a lock.
type kept struct {
	kind   byte   // one of those below
	name   string // of the entry, the group or the lock
	member string // id
}

const (
	keptEntry  = 'e'
	keptClaim  = 'l'
	keptMember = 'm'
)

func entryOf(name string) kept       { return kept{kind: keptEntry, name: name} }
func claimOf(lock string) kept       { return kept{kind: keptClaim, name: lock} }
func memberOf(group, id string) kept { return kept{keptMember, group, id} }

func (k kept) key() string {
	return string(k.kind) + strconv.Itoa(len(k.name)) + ":" + k.name + k.member
}

// Count returns the number of names, members and claims that the lease keeps.
func (l *Lease) Count() int { return l.kept.len() }

// Keeps returns the names that the lease keeps, or in which it keeps members, and the locks that it
// claims.
func (l *Lease) Keeps() (names, locks []string) {
	for _, k := range l.kept.all() {
		if k.kind == keptClaim {
			locks = append(locks, k.name)
		} else {
			names = append(names, k.name)
		}
	}
	return names, locks
}

// Lock is a lock, or an election: leases claim it, and the one that has waited for longest holds
// it.  A lock exists while somebody claims it.  The names of locks are apart from all others.
type Lock struct {
	Name   string
	Claims []Claim // in the order of their revisions; the first one holds the lock
}

// Claim is that of a lease which holds a lock or waits for it.
type Claim struct {
	Lease string // id
	Value string // what the claimant tells about itself, such as a URI
	Actor string // who asked
	Asked uint64 // revision
	// Fence is the revision since which this claim holds the lock, or 0 while it waits.  It grows
	// with each holder.  A resource that remembers the highest fence that it has seen, and refuses
	// lower ones, is safe from a holder that does not know yet that it lost the lock.
	Fence uint64
	Since int64 // time of Asked, or of Fence, in nanoseconds since 1970
}

// Holder returns the claim that holds the lock.
func (l *Lock) Holder() Claim { return l.Claims[0] }

// find returns the place of a lease's claim, or -1.
func (l *Lock) find(lease string) int {
	for i := range l.Claims {
		if l.Claims[i].Lease == lease {
			return i
		}
	}
	return -1
}

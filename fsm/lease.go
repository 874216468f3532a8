package fsm

import (
	"strconv"
	"time"
)

// Lease holds names, group members and claims of locks for as long as its owner renews it.
//
// The state machine has no clock, so it never expires a lease itself, and renewals are not in the
// log.  The leader times each lease, and proposes KindEndLeases for those that were not renewed.
type Lease struct {
	ID      string
	TTL     time.Duration // the lease lasts at least this long after each renewal
	Granted uint64        // revision of the grant; 0 if the lease is not renewable

	kept tree[string, kept] // the attached items, keyed by kept.key
}

// OneLockPrefix begins the id of a lease that exists for a single lock: its owner claims no other
// lock with it, and releases the lock by revoking the lease.  Such a holder can keep its lock across
// a restore, see [View.ForNewCluster].
const OneLockPrefix = "one-lock-"

// Renewable reports whether the owner can extend the lease.  Most leases that come from a backup
// cannot be renewed, see [View.ForNewCluster].
func (l *Lease) Renewable() bool { return l.Granted != 0 }

// kept is something that is attached to a lease: an entry, a member, or the claim of a lock.
type kept struct {
	kind   byte   // keptEntry, keptClaim or keptMember
	name   string // name of the entry, the group or the lock
	member string // member id, only for keptMember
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

// Count returns the number of names, members and claims that are attached to the lease.
func (l *Lease) Count() int { return l.kept.len() }

// Keeps returns the names whose entries or members are attached to the lease, and the locks that it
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

// Lock is a distributed lock, or a leader election: leases claim it, and acquire it in FIFO order.
// A lock exists while it has claims.  Locks have their own namespace.
type Lock struct {
	Name   string
	Claims []Claim // sorted by revision; the first one holds the lock
}

// Claim is a lease's place in the queue of a lock.
type Claim struct {
	Lease string // lease id
	Value string // the claimant's description of itself, such as a URI
	Actor string // who made the claim
	Asked uint64 // revision at which the claim was made
	// Fence is the fencing token: the revision at which this claim acquired the lock, or 0 while it
	// waits.  It grows with each holder.  A resource that refuses tokens below the highest one it
	// has seen is safe from a holder that has lost the lock without knowing.
	Fence uint64
	Since int64 // when the claim was made, or acquired the lock, in nanoseconds since 1970
}

// Holder returns the claim that holds the lock.
func (l *Lock) Holder() Claim { return l.Claims[0] }

// claimMark names the document that has the id of a claim.  Using a document avoids a new snapshot
// record, which [View.Portable] could not keep.
func claimMark(lock, lease string) string { return "lock-claim/" + strconv.Quote(lock) + lease }

// ClaimID returns the id of a lease's claim of a lock, see [KindClaimLock].  It is empty if the claim
// has none, or if there is no claim.
func (v *View) ClaimID(lock, lease string) string {
	l, isClaimed := v.locks.get(lock)
	if !isClaimed || v.format < KindClaimLock.Format() { // Stored data: claims of a lower format have no id.
		return ""
	}
	mark, isMarked := v.documents.get(claimMark(lock, lease))
	i := l.find(lease)
	// The mark may be stale: after a restore, claims that end before the format is raised leave their
	// marks behind.
	if !isMarked || i < 0 || mark.Modified != l.Claims[i].Asked {
		return ""
	}
	return mark.Text
}

// find returns the index of a lease's claim, or -1.
func (l *Lock) find(lease string) int {
	for i := range l.Claims {
		if l.Claims[i].Lease == lease {
			return i
		}
	}
	return -1
}

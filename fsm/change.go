package fsm

// ChangeKind is the type of a [Change].
type ChangeKind uint8

// The kinds of changes, and the fields of Change that each uses besides the common ones.  Entry,
// Member and Claim are the new values, OldEntry, OldMember and OldClaim the previous ones.  Each is
// nil if there is no such value.
const (
	// ChangeNameSet has the Entry that was registered, and the one that it replaced.
	ChangeNameSet ChangeKind = iota + 1
	// ChangeNameTags has the entry with its new tags, and as it was.  A group's tags come as an
	// Entry without a URI.
	ChangeNameTags
	// ChangeNameRemoved has the entry that was removed.  A group that was removed has none, and its
	// members left before.  A group that ends because its last member left, or because an entry
	// replaced it, makes no such change.
	ChangeNameRemoved
	// ChangeMemberJoined has the group as Name, and the Member, which is new or has rejoined.
	ChangeMemberJoined
	// ChangeMemberLeft has the group as Name, and the member.  A group that is removed, or that an
	// entry replaces, makes one for each member.  The last one has the group's tags as OldEntry.
	ChangeMemberLeft
	// ChangeMemberHealth has the group as Name, and the Member.
	ChangeMemberHealth
	// ChangeNodeSet has the Node.
	ChangeNodeSet
	// ChangeNodeRemoved has the Node as it was.
	ChangeNodeRemoved
	// ChangeSubscribers reports that a subscriber of the event broker changed.  A command makes one
	// for each subscriber.
	ChangeSubscribers
	// ChangeNodeStarted has the Node.ID of a node that has a new incarnation.
	ChangeNodeStarted
	// ChangeRestored says that a snapshot replaced the state.  What changed is not known.
	ChangeRestored
	// ChangeLock has the lock as Name, and its new holder as Claim.  Waiting claims make no change.
	ChangeLock
	// ChangeTopic has the topic as Name.  The topic was created or removed, or its events or
	// cursors changed.  Consecutive changes of one topic are coalesced.
	ChangeTopic
	// ChangeDocument has the document as Name.  It was created, changed or removed.
	ChangeDocument
	// ChangeRequeued has the topic as Name.  Its Reason says how many dead letters went back to which cursor.
	ChangeRequeued
)

// isRecorded reports whether the history keeps changes of the kind.
func (k ChangeKind) isRecorded() bool { return k <= ChangeMemberHealth || k == ChangeLock }

// Change is one effect of a log entry.  Commands that change nothing, including refused and
// duplicate ones, make no Change.
//
// One command can make several changes, which all have its revision.  To tell them apart, number
// them within the revision: every node sees them in the same order.
//
// The values that a change points to are shared, and must not be modified.
type Change struct {
	Kind     ChangeKind
	Revision uint64
	Time     int64  // stamped by the leader, nanoseconds since 1970
	Actor    string // who requested it, see [Command]
	Reason   string // the command's reason

	Name              string
	Entry, OldEntry   *Entry
	Member, OldMember *Member
	Claim, OldClaim   *Claim
	Node              *Node
}

// history holds the latest changes of names, groups and locks.
//
// All views share the slice.  Only the applying goroutine appends to it, beyond the length that any
// view sees.
type history struct {
	changes []Change
	floor   uint64 // changes up to this revision may be missing
}

func (h *history) add(c Change) {
	if len(h.changes) == cap(h.changes) && len(h.changes) >= historyLength/4 {
		// The front of the slice is dropped while its end grows.  Spare capacity makes it move less
		// often.
		h.changes = append(make([]Change, 0, len(h.changes)+historyLength), h.changes...)
	}
	h.changes = append(h.changes, c)
}

package fsm

// ChangeKind says what a [Change] is about.
type ChangeKind uint8

// The kinds of changes, and the fields of Change that each uses beside the first ones.  Entry,
// Member and Claim tell what is there now, OldEntry, OldMember and OldClaim what was there before.
// They are nil if there is or was nothing.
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
	// ChangeMemberJoined has the group as Name, and the Member.  It may have begun a new life.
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
	// ChangeSubscribers says that a subscriber of the event server changed.  A command makes one
	// for each subscriber.
	ChangeSubscribers
	// ChangeNodeStarted has the Node.ID of a node that another process runs than before.
	ChangeNodeStarted
	// ChangeRestored says that a snapshot replaced the state.  What changed is not known.
	ChangeRestored
	// ChangeLock has the lock as Name, and as Claim the one that holds it now.  Claims that wait
	// make no change.
	ChangeLock
	// ChangeTopic has the topic as Name.  It has new events, fewer old ones, another cursor, or is
	// new or gone.  Several changes of one topic in a row make one of these.
	ChangeTopic
	// ChangeDocument has the document as Name.  It has another text, or is new or gone.
	ChangeDocument
)

// Change is something that a log entry changed.  Commands that change nothing, refused and repeated
// ones too, make no change.
//
// One command can make several changes, which all have its revision.  To tell them apart, number
// them within the revision: every node sees them in the same order.
//
// What a change points to is shared.  Do not change it.
type Change struct {
	Kind     ChangeKind
	Revision uint64
	Time     int64  // stamped by the leader, nanoseconds since 1970
	Actor    string // who asked for it, see [Command]
	Reason   string // the one that the command gave

	Name              string
	Entry, OldEntry   *Entry
	Member, OldMember *Member
	Claim, OldClaim   *Claim
	Node              *Node
}

// history has the latest changes of names, groups and locks.
//
// The slice is shared by all views.  Only the goroutine that applies appends to it, behind the end
// that the views see.
type history struct {
	changes []Change
	floor   uint64 // revision; changes up to this one may be missing
}

func (h *history) add(c Change) {
	if len(h.changes) == cap(h.changes) && len(h.changes) >= historyLength/4 {
		// The start of the slice is dropped while its end grows.  With more room it moves less
		// often.
		h.changes = append(make([]Change, 0, len(h.changes)+historyLength), h.changes...)
	}
	h.changes = append(h.changes, c)
}
